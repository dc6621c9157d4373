package plan

import (
	"cmp"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// withPreviousImage returns a container as its next instance is to be: as the spec has it or,
// while the image of that cannot be pulled, with the image that it ran last. So a
// swap that cannot be done takes nothing away, also when the old instance ends.
// What is not to run again does not for that either, and the image of what was
// injected is the business of its SidecarSet.
func (b *builder) withPreviousImage(c *corev1.Container) *corev1.Container {
	cr := b.rec.Container(c.Name)
	last := lastEnd(cr)
	switch f := cr.Failure; {
	case f == nil, f.Key != pullKey(c.Image), last == nil, last.ImageID == "":
		return c
	case pod.Injected(c), pod.RestartPolicy(&b.Pod.Spec, c) == corev1.RestartPolicyNever:
		return c
	}
	old := *c
	old.Image = last.Image
	return &old
}

// runOn plans the next instance with the image of the last one, and reports whether that
// is what is to be. While the image of the spec is asked for again, it waits for that.
func (b *builder) runOn(c *corev1.Container) bool {
	old := b.withPreviousImage(c)
	if old.Image == c.Image || b.image(c) {
		return false
	}
	cr := b.rec.Container(c.Name)
	if cr.Backoff.Key == b.backoffKey(c) { // the delay began before the pull failed
		cr.Backoff.Key = b.backoffKey(old)
		b.rec.SetContainer(c.Name, cr)
	}
	if b.setUpVolumesOnce() && b.backingOff(cr.Failure) && b.due(old) && !b.backingOff(cr.FormerFailure) {
		b.do(Action{
			Op: OpCreateContainer, Container: c.Name, ID: b.active.ID, Attempt: cr.Next(), Image: lastEnd(cr).ImageID,
			PreviousImage: old.Image,
		})
	}
	return true
}

// lastEnd returns the newest end of a container that is known, also after a restart of
// all containers.
func lastEnd(cr pod.ContainerRecord) *pod.Exit { return cmp.Or(cr.Exit, cr.Previous) }

// PodFor returns the pod as an action is to see it.
func (a Action) PodFor(p *corev1.Pod) *corev1.Pod {
	if a.PreviousImage == "" && !a.ImageCommand {
		return p
	}
	p = p.DeepCopy()
	if c, _ := pod.Find(&p.Spec, a.Container); c != nil && a.ImageCommand {
		pod.UseImageCommand(c)
	} else if c != nil {
		c.Image = a.PreviousImage
	}
	return p
}
