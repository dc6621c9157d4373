// Package sched abstracts goroutines and the monotonic clock, so that the simulator can run the pod workers and the
// PLEG deterministically. Code that uses a [Scheduler] must block only on a [Signal] or in a dependency, must hold no
// lock while it does, and must not act in map iteration order.
package sched

import (
	"context"
	"sync/atomic"
	"time"

	"nodelet.dev/nodelet/internal/host"
)

// Forever is the timeout that never expires.
const Forever time.Duration = 1<<63 - 1

// Scheduler runs goroutines and keeps time.
type Scheduler interface {
	// Now returns the current time with a monotonic reading.
	Now() time.Time
	// Go runs f concurrently.
	Go(f func())
	// WithTimeout is [context.WithTimeout] on this scheduler's clock.
	WithTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc)
	NewSignal() Signal
}

// Signal wakes one goroutine. Like a channel of capacity one, it coalesces notifications and never blocks the sender.
type Signal interface {
	Notify()
	// Wait consumes a notification. It returns false if ctx is done or the timeout expires first.
	Wait(ctx context.Context, timeout time.Duration) bool
}

// Real is the Go runtime's scheduler and the system clock.
type Real struct{}

// Now implements [Scheduler].
func (Real) Now() time.Time { return time.Now() }

// Go implements [Scheduler].
func (Real) Go(f func()) { go f() }

// WithTimeout implements [Scheduler].
func (Real) WithTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, timeout)
}

// NewSignal implements [Scheduler].
func (Real) NewSignal() Signal { return make(signal, 1) }

type signal chan struct{}

func (s signal) Notify() {
	host.Notify(s)
}

func (s signal) Wait(ctx context.Context, timeout time.Duration) bool {
	var expired <-chan time.Time
	if timeout != Forever {
		timer := time.NewTimer(timeout)
		defer timer.Stop()
		expired = timer.C
	}
	select {
	case <-s:
		return true
	case <-expired:
	case <-ctx.Done():
	}
	return false
}

// Group is a [sync.WaitGroup] on a Scheduler, for one waiter.
type Group struct {
	scheduler Scheduler
	running   atomic.Int64
	idle      Signal
}

// NewGroup returns an empty group.
func NewGroup(s Scheduler) *Group { return &Group{scheduler: s, idle: s.NewSignal()} }

// Go runs f concurrently.
func (g *Group) Go(f func()) {
	g.running.Add(1)
	g.scheduler.Go(func() {
		f()
		if g.running.Add(-1) == 0 {
			g.idle.Notify()
		}
	})
}

// Wait blocks until every function has returned.
func (g *Group) Wait() {
	for g.running.Load() > 0 {
		g.idle.Wait(context.Background(), Forever)
	}
}
