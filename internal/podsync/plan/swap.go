package plan

import (
	"fmt"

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
	b.stop(inst, seconds(pod.GracePeriod(b.Pod)), fmt.Sprintf("Container %s definition changed, will be restarted", c.Name))
	return true
}

// swapsBefore returns the container whose swap comes before that of c: one of an
// earlier place that is still to be swapped, one that is being stopped, or one that was
// swapped and is not ready yet. It is empty where the order does not matter.
func (b *builder) swapsBefore(c *corev1.Container) string {
	if !pod.SwapsSerially(b.Pod) {
		return ""
	}
	passed := false
	for _, name := range longLived(&b.Pod.Spec) {
		if name == c.Name {
			passed = true
			continue
		}
		other, _ := pod.Find(&b.Pod.Spec, name)
		inst, _ := b.Observed.LatestIn(b.active.ID, name)
		cr := b.rec.Container(name)
		running := inst.State == pod.StateRunning
		old := running && !pod.SameHash(inst.Hash, pod.ContainerHash(other))
		unproven := !old && cr.Swap != nil && !cr.Swap.Proven && cr.Swap.To == other.Image && !b.provesSwap(other, inst)
		if unproven || old && !passed || running && toldToStop(cr, inst) {
			return name
		}
	}
	return ""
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
