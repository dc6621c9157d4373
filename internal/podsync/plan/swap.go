package plan

import (
	"fmt"
	"math"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// swap plans the in-place replacement of one live container.
type swap struct {
	*builder
	c    *corev1.Container
	inst pod.Container
}

// advance takes the next step, and reports whether the old instance is being stopped. Unless its stop has begun, it
// keeps running until the image is pulled, the swap order allows it, and its successor exists.
func (b swap) advance() (stopped bool) {
	c, inst := b.c, b.inst
	stopping := isStopping(b.rec.Container(c.Name), inst)
	next, exists := b.Observed.Successor(inst)
	precreated := exists && b.isDesiredSuccessor(next)
	if !precreated && !b.ensureImage(c) && !stopping {
		b.releaseGateIfBlocked()
		return false
	}
	if blocker := b.swapBlocker(c); blocker != "" && !stopping {
		b.setWaiting(c.Name, pod.ReasonSwapBlocked, fmt.Sprintf("waiting for container %s to become ready with its new image", blocker))
		return false
	}
	if !stopping && !precreated && (exists || !b.precreate()) { // killOrphans first removes an obsolete successor
		b.keepGateClosed()
		return false
	}
	if !b.drain() && !stopping {
		return false
	}
	b.recordSwap(c, inst)
	b.markForReplacement(c, inst)
	b.stopContainer(inst, pod.SwapGrace(b.Pod, c), fmt.Sprintf("Container %s definition changed, will be restarted", c.Name))
	return true
}

// swapBlocker returns the container that the swap of c waits for, or "". Containers of a higher launch priority come
// first. With the serial order, so do earlier containers of the same priority, and swaps in progress.
func (b *builder) swapBlocker(c *corev1.Container) string {
	if !b.isSwapOrdered(c) {
		return ""
	}
	inst, _ := b.Observed.LatestIn(b.sandbox.ID, c.Name)
	ownPriority, listedLater := b.swapPriority(c.Name), false
	for _, name := range longRunningContainers(&b.Pod.Spec) {
		other, _ := pod.Find(&b.Pod.Spec, name)
		pending, inProgress := b.swapState(other)
		switch priority := b.swapPriority(name); {
		case name == c.Name:
			listedLater = true
		case priority > ownPriority:
			// An unready container has nothing to lose, and may be why the other one is not ready.
			if pending || b.isReady(c, inst) && !pod.Standby(b.Pod)[c.Name] && (inProgress || !b.isStable(other)) {
				return name
			}
		case pod.SwapsSerially(b.Pod) && priority == ownPriority && (inProgress || pending && !listedLater):
			return name
		}
	}
	return ""
}

// isSwapOrdered reports whether the swap of c may have to wait for others. The repair of a serving slot never does.
func (b *builder) isSwapOrdered(c *corev1.Container) bool {
	return (pod.SwapsSerially(b.Pod) || pod.HasLaunchPriorities(b.Pod)) && !pod.OverrideFor(b.Pod, c).Urgent
}

// minUptimeWithoutProbe is how long a container without a readiness probe must run before a lower priority is swapped.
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

// swapPriority returns the launch priority of a long-running container. Native sidecars start before all others.
func (b *builder) swapPriority(name string) int {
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

// swapState reports whether a container still has its old definition, and whether it is between the stop of its old
// instance and the readiness of the new one.
func (b *builder) swapState(c *corev1.Container) (pending, inProgress bool) {
	inst, _ := b.Observed.LatestIn(b.sandbox.ID, c.Name)
	cr := b.rec.Container(c.Name)
	running := inst.State == pod.StateRunning
	pending = running && !inst.Matches(b.Pod, c)
	unproven := !pending && cr.Swap != nil && !cr.Swap.Proven && cr.Swap.To == c.Image && !b.swapSucceeded(c, inst)
	return pending, unproven || running && isStopping(cr, inst)
}

// recordSwap records the start of a swap, and the last image that the container was ready with, for rollbacks.
func (b *builder) recordSwap(c *corev1.Container, inst pod.Container) {
	cr := b.rec.Container(c.Name)
	if cr.Swap != nil && cr.Swap.To == c.Image && cr.Replacing == inst.ID {
		return // already recorded
	}
	s := pod.Swap{To: c.Image}
	if cr.Swap != nil {
		s.Good, s.GoodID = cr.Swap.Good, cr.Swap.GoodID
	}
	if !cr.Probed.Sick(inst.ID) && b.isReady(c, inst) {
		s.Good, s.GoodID = inst.Image, inst.ImageID
	}
	cr.Swap = &s
	b.rec.SetContainer(c.Name, cr)
}

// recordRevertedSwap handles a spec that was reverted after the stop for a swap began. The container restarts with its
// old image, and other swaps wait until it is ready.
func (b *builder) recordRevertedSwap(c *corev1.Container, inst pod.Container) {
	if s := b.rec.Container(c.Name).Swap; s != nil && !s.Proven {
		b.recordSwap(c, inst)
	}
}

// recordSwapSuccess marks the swap as proven once the container is ready with the new image.
func (b *builder) recordSwapSuccess(c *corev1.Container, inst pod.Container) {
	cr := b.rec.Container(c.Name)
	if cr.Swap == nil || cr.Swap.Proven || !b.swapSucceeded(c, inst) {
		return
	}
	s := *cr.Swap
	s.Proven = true
	cr.Swap = &s
	b.rec.SetContainer(c.Name, cr)
}

// swapSucceeded reports whether an instance is ready with the target image of the recorded swap.
func (b *builder) swapSucceeded(c *corev1.Container, inst pod.Container) bool {
	return inst.State == pod.StateRunning && inst.Image == b.rec.Container(c.Name).Swap.To && b.isReady(c, inst)
}
