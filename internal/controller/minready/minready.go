// Package minready decides whether a pod has been ready for long enough to count as available, as with minReadySeconds.
// Workloads and SidecarSets share this rule. It has no side effects.
package minready

import (
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// StabilizationPeriod returns how long the first pod of a new revision must stay ready, unless minReadySeconds is longer. Without
// a readiness probe, a program that crashes at startup is ready until the runtime reports its exit. On an overloaded node that
// report takes seconds, about as long as the start of the container took. The period therefore grows with startLatency.
func StabilizationPeriod(startLatency time.Duration) time.Duration {
	return min(3*time.Second+3*startLatency, 30*time.Second)
}

// Readiness is the observed readiness of a pod.
type Readiness struct {
	Pod        types.NamespacedName
	ReadySince pod.Timestamp
	// InspectedAt is the latest time at which the runtime is known to have confirmed the pod's status.
	InspectedAt pod.Timestamp
}

// Requeue collects the timers and status refreshes that a decision depends on.
type Requeue struct {
	// WakeAt is when to decide again if nothing happens before, zero for never.
	WakeAt pod.Timestamp
	// PodsToRefresh lists the pods whose wait has elapsed, and whose status must be refreshed to confirm their readiness.
	PodsToRefresh []types.NamespacedName
}

// Elapsed reports whether a period has passed, and otherwise schedules a decision for its end.
func (r *Requeue) Elapsed(since pod.Timestamp, period time.Duration, now pod.Timestamp) bool {
	if since.Since(now) >= period {
		return true
	}
	r.WakeAt = pod.Earliest(r.WakeAt, since.Add(period))
	return false
}

// WasReadyFor reports whether a pod has been ready for the given time. It is not enough that the time has passed, because a pod's
// status stays ready while the runtime is unreachable. An inspection of the runtime after the wait must confirm that the pod is
// still ready. If the result is false, WasReadyFor schedules a decision for the end of the wait, or requests that inspection.
func (r *Requeue) WasReadyFor(readiness Readiness, wait time.Duration, now pod.Timestamp) bool {
	if wait == 0 {
		return true
	}
	end := readiness.ReadySince.Add(wait)
	switch {
	case !end.Reached(now):
		r.WakeAt = pod.Earliest(r.WakeAt, end)
	case end.Reached(readiness.InspectedAt):
		return true
	case !slices.Contains(r.PodsToRefresh, readiness.Pod):
		r.PodsToRefresh = append(r.PodsToRefresh, readiness.Pod)
	}
	return false
}
