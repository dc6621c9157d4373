package pod

import "time"

// ShutdownSlack extends the timeout of the last priority group in a graceful node shutdown, because killed containers
// take a moment to exit and be recorded.
const ShutdownSlack = 2 * time.Second
