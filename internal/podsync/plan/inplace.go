package plan

import (
	"fmt"
	"maps"

	"nodelet.dev/nodelet/internal/pod"
)

// leaveService takes a pod with the gate for it out of service, since a container of
// it is about to be swapped, and reports whether it has been long enough. What stands
// by was not in service.
func (b swap) leaveService() bool {
	c := b.c
	if !pod.HasInPlaceGate(b.Pod) || pod.Standby(b.Pod)[c.Name] || pod.OrderFor(b.Pod, c).Urgent {
		return true
	}
	b.holdOut()
	grace := pod.InPlaceGrace(b.Pod)
	until := b.rec.InPlace.Since.Add(grace)
	if until.Until(b.Now) <= 0 {
		return true
	}
	b.wake(until)
	b.wait(c.Name, "InPlaceUpdateGrace", fmt.Sprintf("the pod is out of service for %v before the container is stopped", grace))
	return false
}

// returnToService forgets the containers that answer again: that are ready as the spec
// has them, or are not to run any more. When it was the last one the pod is in service
// again.
func (b *builder) returnToService() {
	if b.rec.InPlace == nil || b.rec.Phase != pod.PhaseSyncing {
		return
	}
	b.keepOut(func(name string) bool {
		c, _ := pod.Find(&b.Pod.Spec, name)
		if c == nil || !pod.HasInPlaceGate(b.Pod) {
			return false
		}
		cr := b.rec.Container(name)
		inst, _ := b.Observed.LatestIn(b.active.ID, name)
		if inst.State != pod.StateRunning {
			return b.runsAgain(c, cr)
		}
		return cr.Replacing == inst.ID || !inst.Matches(b.Pod, c) || !b.isReady(c, inst)
	})
}

// stayOutOfService keeps a pod out of service from one swap to the next, unless the next container cannot be created.
func (b swap) stayOutOfService() {
	c := b.c
	switch f := b.rec.Container(c.Name).Failure; {
	case b.rec.InPlace == nil:
	case f != nil && f.Key == createKey || b.rec.VolumesFailure != nil:
		b.keepOut(func(name string) bool { return name != c.Name })
	case !pod.Standby(b.Pod)[c.Name]:
		b.holdOut()
	}
}

// holdOut adds the container to those for which the pod is out of service.
func (b swap) holdOut() {
	c := b.c
	u := pod.InPlace{Since: b.Now, Containers: map[string]string{}}
	if old := b.rec.InPlace; old != nil {
		u.Since = old.Since
		maps.Copy(u.Containers, old.Containers)
	}
	u.Containers[c.Name] = pod.DefinitionHash(b.Pod, c)
	b.rec.InPlace = &u
}

// stayInService returns a pod to service if the swap that it left for is obsolete or cannot pull its image.
// Otherwise a restarted agent is only looking the image up again.
func (b swap) stayInService() {
	c := b.c
	if b.rec.InPlace == nil {
		return
	}
	f := b.rec.Container(c.Name).Failure
	if !pod.SameHash(b.rec.InPlace.Containers[c.Name], pod.DefinitionHash(b.Pod, c)) || f != nil && f.Key == pullKey(c.Image) {
		b.keepOut(func(name string) bool { return name != c.Name })
	}
}

// keepOut keeps the pod out of service for some of the containers for which it is.
func (b *builder) keepOut(still func(name string) bool) {
	u := *b.rec.InPlace
	u.Containers = maps.Clone(u.Containers)
	maps.DeleteFunc(u.Containers, func(name, _ string) bool { return !still(name) })
	b.rec.InPlace = &u
	if len(u.Containers) == 0 {
		b.rec.InPlace = nil
	}
}
