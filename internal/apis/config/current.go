package config

import (
	"sync"
	"sync/atomic"

	"nodelet.dev/nodelet/internal/host"
)

// Current holds the active configuration. It is safe for concurrent use.
type Current struct {
	value atomic.Pointer[Configuration]

	mu          sync.Mutex // guards subscribers
	subscribers []chan<- struct{}
}

// NewCurrent returns a Current that holds c.
func NewCurrent(c Configuration) *Current {
	out := &Current{}
	out.value.Store(&c)
	return out
}

// Load returns the configuration. Callers must not modify it.
func (c *Current) Load() *Configuration { return c.value.Load() }

// Store replaces the configuration and notifies the subscribers.
func (c *Current) Store(next Configuration) {
	c.value.Store(&next)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, to := range c.subscribers {
		host.Notify(to)
	}
}

// Notify subscribes a buffered channel to changes, and returns it.
func (c *Current) Notify(to chan struct{}) chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.subscribers = append(c.subscribers, to)
	return to
}
