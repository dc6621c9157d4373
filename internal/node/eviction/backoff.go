package eviction

import (
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/host/backoff"
	"nodelet.dev/nodelet/internal/pod"
)

// A pod that keeps exceeding its own storage limit has the back-off of a crashing container.
const (
	initialLimitBackoff = 10 * time.Second
	maxLimitBackoff     = 5 * time.Minute
	limitBackoffReset   = 10 * time.Minute
)

// LimitBackoff counts the consecutive evictions of a pod for its own storage limits.
type LimitBackoff struct {
	Count int           `json:"count"`
	Last  pod.Timestamp `json:"last"`
}

// Delay returns how long the pod stays down after its last eviction.
func (b LimitBackoff) Delay() time.Duration {
	if b.Count <= 1 {
		return 0
	}
	return backoff.Delay(b.Count-1, initialLimitBackoff, maxLimitBackoff)
}

// LimitBackoffs holds the back-offs of recently evicted pods.
type LimitBackoffs map[types.UID]LimitBackoff

// With returns the back-offs after another eviction. It forgets those of earlier boots, and of pods that have run for long enough.
func (all LimitBackoffs) With(evicted types.UID, now pod.Timestamp) LimitBackoffs {
	next := LimitBackoffs{}
	for uid, b := range all {
		if b.Last.BootID == now.BootID && b.Last.Since(now) < b.Delay()+limitBackoffReset {
			next[uid] = b
		}
	}
	next[evicted] = LimitBackoff{Count: next[evicted].Count + 1, Last: now}
	return next
}
