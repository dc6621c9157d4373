package host

import (
	"sync/atomic"
	"time"
)

// Lane runs functions that may hang in the kernel, as on a network share, one at a time. No context interrupts those, so its caller
// waits only for a short time, and not at all while an earlier function hangs. The zero value is ready to use.
type Lane struct {
	// Freed, if not nil, is notified when a function returns after its caller has stopped waiting.
	Freed     chan struct{}
	busySince atomic.Pointer[time.Time]
}

// BusyFor returns how long the present function has been running, or zero.
func (l *Lane) BusyFor() time.Duration {
	if since := l.busySince.Load(); since != nil {
		return time.Since(*since)
	}
	return 0
}

// Run is [RunIn] for a function without a result.
func (l *Lane) Run(wait time.Duration, fn func()) {
	RunIn(l, wait, func() struct{} { fn(); return struct{}{} })
}

// RunIn runs fn in a lane, unless that is busy. ok is false if fn was not run, or has not returned within the time to wait.
func RunIn[T any](l *Lane, wait time.Duration, fn func() T) (result T, ok bool) {
	if !l.busySince.CompareAndSwap(nil, new(time.Now())) {
		return result, false
	}
	results, abandoned := make(chan T), make(chan struct{})
	go func() {
		value := fn()
		l.busySince.Store(nil)
		select {
		case results <- value:
		case <-abandoned:
			Notify(l.Freed)
		}
	}()
	timeout := time.NewTimer(wait)
	defer timeout.Stop()
	select {
	case result = <-results:
		return result, true
	case <-timeout.C:
		close(abandoned)
		return result, false
	}
}
