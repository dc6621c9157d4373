package testenv

import (
	"time"
)

// Poll reports whether condition becomes true within timeout. Unlike require.Eventually it stays on the caller's
// goroutine, so the condition may fail the test, and the caller can describe the last state after a timeout.
func Poll(timeout, interval time.Duration, condition func() bool) bool {
	for deadline := time.Now().Add(timeout); !condition(); time.Sleep(interval) {
		if time.Now().After(deadline) {
			return false
		}
	}
	return true
}
