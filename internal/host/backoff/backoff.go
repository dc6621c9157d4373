// Package backoff computes exponential back-off delays without a clock, for loops and for pure decision code alike.
package backoff

import (
	"time"

	"k8s.io/apimachinery/pkg/util/wait"
)

// maxDoublings bounds the loop: any positive duration reaches the limit within this many steps.
const maxDoublings = 63

// Delay returns the delay after n consecutive failures: initial for n <= 1, then doubling up to limit.
// The limit must be under 100 years.
func Delay(n int, initial, limit time.Duration) time.Duration {
	b := wait.Backoff{Duration: min(initial, limit), Factor: 2, Cap: limit, Steps: min(n-1, maxDoublings)}
	for b.Steps > 0 {
		b.Step()
	}
	return b.Duration
}
