package plan

import (
	"fmt"
	"maps"

	"nodelet.dev/nodelet/internal/pod"
)

// drain sets the readiness gate to False (closes it) before an in-place update, and reports whether the gate's grace
// period has elapsed. A container that serves no traffic needs no draining.
func (b inPlaceUpdate) drain() bool {
	c := b.c
	if !pod.HasInPlaceGate(b.Pod) || pod.Standby(b.Pod)[c.Name] || pod.HotUpgradeOverride(b.Pod, c).RecreateImmediately {
		return true
	}
	b.closeGate()
	grace := pod.InPlaceGrace(b.Pod)
	until := b.rec.InPlace.Since.Add(grace)
	if until.Until(b.Now) <= 0 {
		return true
	}
	b.requeueAt(until)
	b.setWaiting(c.Name, "InPlaceUpdateGrace", fmt.Sprintf("the pod is out of service for %v before the container is stopped", grace))
	return false
}

// syncReadinessGate sets the gate to True once each updated container is ready with its desired spec or will not be
// restarted.
func (b *builder) syncReadinessGate() {
	if b.rec.InPlace == nil || b.rec.Phase != pod.PhaseSyncing {
		return
	}
	b.keepGateClosedOnlyFor(func(name string) bool {
		c, _ := pod.Find(&b.Pod.Spec, name)
		if c == nil || !pod.HasInPlaceGate(b.Pod) {
			return false
		}
		cr := b.rec.Container(name)
		inst, _ := b.Observed.LatestIn(b.sandbox.ID, name)
		if inst.State != pod.StateRunning {
			return b.shouldStart(c, cr)
		}
		return cr.Replacing == inst.ID || !inst.Matches(b.Pod, c) || !cr.WithEarlyPasses().IsReady(c, inst.ID)
	})
}

// keepGateClosed keeps the pod unready between consecutive in-place updates, unless the next container cannot be created.
func (b inPlaceUpdate) keepGateClosed() {
	c := b.c
	switch f := b.rec.Container(c.Name).Failure; {
	case b.rec.InPlace == nil:
	case f != nil && f.Key == createKey || b.rec.VolumesFailure != nil:
		b.keepGateClosedOnlyFor(func(name string) bool { return name != c.Name })
	case !pod.Standby(b.Pod)[c.Name]:
		b.closeGate()
	}
}

// closeGate adds the container to those that hold the readiness gate closed.
func (b inPlaceUpdate) closeGate() {
	c := b.c
	u := pod.InPlace{Since: b.Now, Containers: map[string]string{}}
	if old := b.rec.InPlace; old != nil {
		u.Since = old.Since
		maps.Copy(u.Containers, old.Containers)
	}
	u.Containers[c.Name] = pod.ContainerSpecHash(b.Pod, c)
	b.rec.InPlace = &u
}

// releaseGateIfBlocked releases the gate if the update that closed it is obsolete or cannot pull its image. Otherwise the
// gate stays closed, because a restarted agent is only resolving the image again.
func (b inPlaceUpdate) releaseGateIfBlocked() {
	c := b.c
	if b.rec.InPlace == nil {
		return
	}
	f := b.rec.Container(c.Name).Failure
	if !pod.SameHash(b.rec.InPlace.Containers[c.Name], pod.ContainerSpecHash(b.Pod, c)) || f != nil && f.Key == pullKey(c.Image) {
		b.keepGateClosedOnlyFor(func(name string) bool { return name != c.Name })
	}
}

// keepGateClosedOnlyFor releases the gate for the containers for which keep returns false.
func (b *builder) keepGateClosedOnlyFor(keep func(name string) bool) {
	u := *b.rec.InPlace
	u.Containers = maps.Clone(u.Containers)
	maps.DeleteFunc(u.Containers, func(name, _ string) bool { return !keep(name) })
	b.rec.InPlace = &u
	if len(u.Containers) == 0 {
		b.rec.InPlace = nil
	}
}
