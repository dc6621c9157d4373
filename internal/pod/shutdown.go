package pod

import "time"

// ShutdownSlack extends the last shutdown level before it times out, because killed containers take a moment to exit
// and be recorded.
const ShutdownSlack = 2 * time.Second
