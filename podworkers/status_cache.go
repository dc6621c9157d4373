package podworkers

import (
	"maps"
	"reflect"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/pod"
)

// statusCache holds the latest runtime status of a pod, as fetched by the worker or the PLEG. The planner
// rejects a status that predates the last action (invariant INV-13).
type statusCache struct {
	status      PodStatus
	staleBefore time.Time
	// needsInspection forces an inspection, even if the status was taken at exactly staleBefore.
	needsInspection bool
	// afterOutage means that a call has found the runtime unavailable since the planner last accepted a status.
	afterOutage bool
	// hasPlanned means that the planner has accepted a status.
	hasPlanned bool
}

// get returns the status, or the zero value if the pod must be inspected first.
func (c *statusCache) get() PodStatus {
	if c.needsInspection {
		return PodStatus{}
	}
	return c.status
}

func (c *statusCache) invalidateBefore(times ...time.Time) {
	for _, t := range times {
		c.staleBefore = pod.Latest(c.staleBefore, t)
	}
}

func (c *statusCache) requireInspection(after time.Time) {
	c.invalidateBefore(after)
	c.needsInspection = true
}

// noteOutage remembers whether the error of a runtime call shows an outage.
func (c *statusCache) noteOutage(err error) {
	c.afterOutage = c.afterOutage || pod.ClassOf(err) == pod.ClassUnavailable
}

func (c *statusCache) beginInspection() { c.needsInspection = false }

// set stores a status that the worker fetched, unless the PLEG has delivered a newer status.
func (c *statusCache) set(s PodStatus) {
	c.checkOverlap(s)
	if !s.TakenAt.Before(c.status.TakenAt) {
		c.status = s
	}
}

// setFromPLEG stores a status if it is newer than the cached status, and reports whether it stored the status.
func (c *statusCache) setFromPLEG(s PodStatus) bool {
	c.checkOverlap(s)
	if !s.TakenAt.After(c.status.TakenAt) {
		return false
	}
	c.status = s
	c.needsInspection = c.needsInspection && !s.TakenAt.After(c.staleBefore)
	return true
}

// checkOverlap invalidates the cache if s and the cached status were read concurrently and disagree. Neither can be trusted,
// because the read that began later may have returned the older state.
func (c *statusCache) checkOverlap(s PodStatus) {
	if s.Overlaps(c.status) && !equalStatus(s, c.status) {
		c.invalidateBefore(s.DoneAt, c.status.DoneAt)
	}
}

// checkRelist invalidates the cache if a newer relist shows different states, which means that an event was missed.
func (c *statusCache) checkRelist(listed PodStatus) (invalidated bool) {
	if !c.isOutdatedBy(listed) {
		return false
	}
	c.invalidateBefore(listed.TakenAt, listed.DoneAt)
	return true
}

func (c *statusCache) isOutdatedBy(listed PodStatus) bool {
	at := listed.TakenAt
	newer := at.After(c.staleBefore) && at.After(c.status.TakenAt) && at.After(c.status.DoneAt)
	return newer && !maps.Equal(listed.States(), c.status.States())
}

// equalStatus compares two statuses. It ignores termination messages, which may have been added to only one status.
func equalStatus(a, b PodStatus) bool {
	return reflect.DeepEqual(a.Sandboxes, b.Sandboxes) && slices.EqualFunc(a.Containers, b.Containers, func(x, y ContainerStatus) bool {
		x.Message, y.Message = "", ""
		return reflect.DeepEqual(x, y)
	})
}
