package config

import (
	"sync"
	"sync/atomic"

	"nodelet.dev/nodelet/internal/host"
)

// Current is the configuration that is in force. It is safe for concurrent use.
type Current struct {
	value atomic.Pointer[Configuration]

	mu       sync.Mutex // guards notified for a few lines at a time
	notified []chan<- struct{}
}

// NewCurrent returns a Current that holds c.
func NewCurrent(c Configuration) *Current {
	out := &Current{}
	out.value.Store(&c)
	return out
}

// Load returns the configuration. It is not to be changed.
func (c *Current) Load() *Configuration { return c.value.Load() }

// Store puts another configuration in force.
func (c *Current) Store(next Configuration) {
	c.value.Store(&next)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, to := range c.notified {
		host.Notify(to)
	}
}

// Notify has Store put a token into a channel, which has to have a buffer. It returns the channel.
func (c *Current) Notify(to chan struct{}) chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.notified = append(c.notified, to)
	return to
}
