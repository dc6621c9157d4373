package host

import (
	"context"
	"time"
)

// Sleep waits for d and returns false if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// Notify signals a buffered channel without blocking. Signals that the receiver has not taken yet are merged.
func Notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
