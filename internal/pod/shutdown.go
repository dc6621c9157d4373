package pod

import "time"

// LastGrace extends the last shutdown level before it times out, because killed containers take a moment to exit
// and be recorded.
const LastGrace = 2 * time.Second
