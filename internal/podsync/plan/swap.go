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
// keeps running until the image is pulled, it is its turn, and its successor exists.
func (b swap) advance() (stopped bool) {
	c, inst := b.c, b.inst
	told := toldToStop(b.rec.Container(c.Name), inst)
	next, exists := b.Observed.Successor(inst)
	prepared := exists && b.wants(next)
	if !prepared && !b.image(c) && !told {
		b.stayInService()
		return false
	}
	if first := b.swapsBefore(c); first != "" && !told {
		b.wait(c.Name, pod.WaitsForSwap, fmt.Sprintf("its image is swapped when container %s is ready with its new one", first))
		return false
	}
	if !told && !prepared && (exists || !b.prepare()) { // orphans first removes an obsolete successor
		b.stayOutOfService()
		return false
	}
	if !b.leaveService() && !told {
		return false
	}
	b.noteSwap(c, inst)
	b.markReplaced(c, inst)
	b.stop(inst, pod.SwapGrace(b.Pod, c), fmt.Sprintf("Container %s definition changed, will be restarted", c.Name))
	return true
}

// swapsBefore returns the container that the swap of c waits for, or "". Containers of a higher launch priority come
// first. With the serial order, so do earlier containers of the same priority, and swaps in progress.
func (b *builder) swapsBefore(c *corev1.Container) string {
	if !b.swapsInOrder(c) {
		return ""
	}
	inst, _ := b.Observed.LatestIn(b.active.ID, c.Name)
	mine, passed := b.swapPriority(c.Name), false
	for _, name := range longLived(&b.Pod.Spec) {
		other, _ := pod.Find(&b.Pod.Spec, name)
		pending, begun := b.swapState(other)
		switch priority := b.swapPriority(name); {
		case name == c.Name:
			passed = true
		case priority > mine:
			// An unready container has nothing to lose, and may be why the other one is not ready.
			if pending || b.isReady(c, inst) && !pod.Standby(b.Pod)[c.Name] && (begun || !b.runsWell(other)) {
				return name
			}
		case pod.SwapsSerially(b.Pod) && priority == mine && (begun || pending && !passed):
			return name
		}
	}
	return ""
}

// swapsInOrder reports whether the swap of c may have to wait for others. The repair of a serving slot never does.
func (b *builder) swapsInOrder(c *corev1.Container) bool {
	return (pod.SwapsSerially(b.Pod) || pod.HasLaunchPriorities(b.Pod)) && !pod.OrderFor(b.Pod, c).Urgent
}

// unprobedProof is how long a container without a readiness probe must run before a lower priority is swapped.
const unprobedProof = 3 * time.Second

// runsWell is launchedWell, except that a container which crashes at startup does not count in the meantime.
func (b *builder) runsWell(c *corev1.Container) bool {
	inst, _ := b.Observed.LatestIn(b.active.ID, c.Name)
	// A start far in the future predates a step of the clock. One slightly ahead has only just happened.
	if inst.State == pod.StateRunning && c.ReadinessProbe == nil && inst.StartedAt.Sub(b.Now.Wall) < unprobedProof {
		if at := pod.Back(inst.StartedAt, b.Now).Add(unprobedProof); !at.Reached(b.Now) {
			b.wake(at)
			return false
		}
	}
	return b.launchedWell(c)
}

// swapPriority returns the launch priority of a long-running container. Native sidecars start before all others.
func (b *builder) swapPriority(name string) int {
	place := slices.IndexFunc(b.Pod.Spec.Containers, func(c corev1.Container) bool { return c.Name == name })
	switch {
	case !pod.HasLaunchPriorities(b.Pod):
		return 0
	case place < 0:
		return math.MaxInt
	}
	priority, _ := pod.LaunchPriority(b.Pod, place) // an invalid priority is 0
	return priority
}

// swapState reports whether a container still has its old definition, and whether it is between the stop of its old
// instance and the readiness of the new one.
func (b *builder) swapState(c *corev1.Container) (pending, begun bool) {
	inst, _ := b.Observed.LatestIn(b.active.ID, c.Name)
	cr := b.rec.Container(c.Name)
	running := inst.State == pod.StateRunning
	pending = running && !inst.Matches(b.Pod, c)
	unproven := !pending && cr.Swap != nil && !cr.Swap.Proven && cr.Swap.To == c.Image && !b.provesSwap(c, inst)
	return pending, unproven || running && toldToStop(cr, inst)
}

// noteSwap remembers what a container could go back to: the image that it was
// ready with.
func (b *builder) noteSwap(c *corev1.Container, inst pod.Container) {
	cr := b.rec.Container(c.Name)
	if cr.Swap != nil && cr.Swap.To == c.Image && cr.Replacing == inst.ID {
		return // it is under way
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

// swapBack notes that a container which was told to stop for another image comes back with
// the one that it has: the pod became again what it was, and others wait until that is
// ready.
func (b *builder) swapBack(c *corev1.Container, inst pod.Container) {
	if s := b.rec.Container(c.Name).Swap; s != nil && !s.Proven {
		b.noteSwap(c, inst)
	}
}

// proveSwap notes that a container is ready with the image that was swapped in.
func (b *builder) proveSwap(c *corev1.Container, inst pod.Container) {
	cr := b.rec.Container(c.Name)
	if cr.Swap == nil || cr.Swap.Proven || !b.provesSwap(c, inst) {
		return
	}
	s := *cr.Swap
	s.Proven = true
	cr.Swap = &s
	b.rec.SetContainer(c.Name, cr)
}

// provesSwap reports whether an instance is ready with the image that its container was
// swapped to.
func (b *builder) provesSwap(c *corev1.Container, inst pod.Container) bool {
	return inst.State == pod.StateRunning && inst.Image == b.rec.Container(c.Name).Swap.To && b.isReady(c, inst)
}
