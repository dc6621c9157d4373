package plan

import (
	"fmt"
	"math"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// inPlaceUpdate plans the in-place replacement of one live container.
type inPlaceUpdate struct {
	*builder
	c    *corev1.Container
	inst pod.Container
}

// advance takes the next step, and reports whether the old instance is being stopped. Unless its stop has begun, it
// keeps running until the image is pulled, the update order allows it, and its successor exists.
func (b inPlaceUpdate) advance() (stopped bool) {
	c, inst := b.c, b.inst
	stopping := isStopping(b.rec.Container(c.Name), inst)
	next, exists := b.Observed.Successor(inst)
	precreated := exists && b.isDesiredSuccessor(next)
	if !precreated && !b.ensureImage(c) && !stopping {
		b.releaseGateIfBlocked()
		return false
	}
	if blocker := b.updateBlocker(c); blocker != "" && !stopping {
		b.setWaiting(c.Name, pod.ReasonUpdateBlocked, fmt.Sprintf("waiting for container %s to become ready with its new image", blocker))
		return false
	}
	if !stopping && !precreated && (exists || !b.precreate()) { // killOrphans first removes an obsolete successor
		b.keepGateClosed()
		return false
	}
	if !b.drain() && !stopping {
		return false
	}
	b.recordInPlaceUpdate(c, inst)
	b.markForReplacement(c, inst)
	b.stopContainer(inst, pod.UpdateGracePeriod(b.Pod, c), fmt.Sprintf("Container %s definition changed, will be restarted", c.Name))
	return true
}

// updateBlocker returns the container that the in-place update of c waits for, or "". Containers of a higher launch
// priority come first. With the serial order, so do earlier containers of the same priority, and updates in progress.
func (b *builder) updateBlocker(c *corev1.Container) string {
	if !b.isUpdateOrdered(c) {
		return ""
	}
	inst, _ := b.Observed.LatestIn(b.sandbox.ID, c.Name)
	ownPriority, listedLater := b.updatePriority(c.Name), false
	for _, name := range pod.LongRunningContainers(&b.Pod.Spec) {
		other, _ := pod.Find(&b.Pod.Spec, name)
		pending, inProgress := b.updateState(other)
		switch priority := b.updatePriority(name); {
		case name == c.Name:
			listedLater = true
		case priority > ownPriority:
			// An unready container has nothing to lose, and may be why the other one is not ready.
			if pending || b.isReady(c, inst) && !pod.Standby(b.Pod)[c.Name] && (inProgress || !b.isStable(other)) {
				return name
			}
		case pod.UpdatesSerially(b.Pod) && priority == ownPriority && (inProgress || pending && !listedLater):
			return name
		}
	}
	return ""
}

// isUpdateOrdered reports whether the in-place update of c may have to wait for others. A hot-upgrade sidecar that has
// stopped serving traffic never does.
func (b *builder) isUpdateOrdered(c *corev1.Container) bool {
	return (pod.UpdatesSerially(b.Pod) || pod.HasLaunchPriorities(b.Pod)) && !pod.HotUpgradeOverride(b.Pod, c).RecreateImmediately
}

// minUptimeWithoutProbe is how long a container without a readiness probe must run before a lower priority is updated.
const minUptimeWithoutProbe = 3 * time.Second

// isStable is launchComplete with a minimum uptime, so that a container that crashes at startup does not count.
func (b *builder) isStable(c *corev1.Container) bool {
	inst, _ := b.Observed.LatestIn(b.sandbox.ID, c.Name)
	// A start far in the future predates a step of the clock. One slightly ahead has only just happened.
	if inst.State == pod.StateRunning && c.ReadinessProbe == nil && inst.StartedAt.Sub(b.Now.Wall) < minUptimeWithoutProbe {
		if at := pod.FromWallTime(inst.StartedAt, b.Now).Add(minUptimeWithoutProbe); !at.Reached(b.Now) {
			b.requeueAt(at)
			return false
		}
	}
	return b.launchComplete(c)
}

// updatePriority returns the launch priority of a long-running container. Native sidecars start before all others.
func (b *builder) updatePriority(name string) int {
	index := slices.IndexFunc(b.Pod.Spec.Containers, func(c corev1.Container) bool { return c.Name == name })
	switch {
	case !pod.HasLaunchPriorities(b.Pod):
		return 0
	case index < 0:
		return math.MaxInt
	}
	priority, _ := pod.LaunchPriority(b.Pod, index) // an invalid priority is 0
	return priority
}

// hasUnconfirmedUpdate reports whether a container has not been ready since its latest in-place update, cr.Swap.
func hasUnconfirmedUpdate(cr pod.ContainerRecord) bool { return cr.Swap != nil && !cr.Swap.Proven }

// updateState reports whether a container still has its old spec, and whether it is between the stop of its old
// instance and the readiness of the new one.
func (b *builder) updateState(c *corev1.Container) (pending, inProgress bool) {
	inst, _ := b.Observed.LatestIn(b.sandbox.ID, c.Name)
	cr := b.rec.Container(c.Name)
	running := inst.State == pod.StateRunning
	pending = running && !inst.Matches(b.Pod, c)
	awaitsReadiness := !pending && hasUnconfirmedUpdate(cr) && cr.Swap.To == c.Image && !b.updateSucceeded(c, inst)
	return pending, awaitsReadiness || running && isStopping(cr, inst)
}

// recordInPlaceUpdate records the start of an in-place update, and the last image that the container was ready with as
// the rollback target.
func (b *builder) recordInPlaceUpdate(c *corev1.Container, inst pod.Container) {
	cr := b.rec.Container(c.Name)
	if cr.Swap != nil && cr.Swap.To == c.Image && cr.Replacing == inst.ID {
		return // already recorded
	}
	s := pod.Swap{To: c.Image}
	if cr.Swap != nil {
		s.Good, s.GoodID = cr.Swap.Good, cr.Swap.GoodID
	}
	if !cr.Probed.Unhealthy(inst.ID) && b.isReady(c, inst) {
		s.Good, s.GoodID = inst.Image, inst.ImageID
	}
	cr.Swap = &s
	b.rec.SetContainer(c.Name, cr)
}

// recordRevertedUpdate handles a spec that was reverted after the stop for an in-place update began. The container
// restarts with its old image, and other updates wait until it is ready.
func (b *builder) recordRevertedUpdate(c *corev1.Container, inst pod.Container) {
	if hasUnconfirmedUpdate(b.rec.Container(c.Name)) {
		b.recordInPlaceUpdate(c, inst)
	}
}

// recordUpdateSuccess marks the in-place update as successful once the container is ready with the new image.
func (b *builder) recordUpdateSuccess(c *corev1.Container, inst pod.Container) {
	cr := b.rec.Container(c.Name)
	if !hasUnconfirmedUpdate(cr) || !b.updateSucceeded(c, inst) {
		return
	}
	s := *cr.Swap
	s.Proven = true
	cr.Swap = &s
	b.rec.SetContainer(c.Name, cr)
}

// updateSucceeded reports whether an instance is ready with the target image of the recorded update.
func (b *builder) updateSucceeded(c *corev1.Container, inst pod.Container) bool {
	return inst.State == pod.StateRunning && inst.Image == b.rec.Container(c.Name).Swap.To && b.isReady(c, inst)
}
