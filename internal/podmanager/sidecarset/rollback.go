package sidecarset

import (
	"maps"
	"slices"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// This file has the ways in which a pod returns to an earlier revision. doc.go says when each applies.

// missDeadline fails the pod's revision, and rolls it back if the set asks for that.
func (s *podStep) missDeadline() {
	s.injection.Failed = true
	s.warnf(reasonFailed,
		"The pod did not become ready with revision %s of SidecarSet %s within the progress deadline", s.injection.Revision, s.decider.Name)
	if s.options.OnFailure == kruise.FailRollback {
		s.rollBackToLastReady()
	}
}

// rollBackToLastReady returns the pod to the last revision with which it stayed ready, if there is one.
func (s *podStep) rollBackToLastReady() {
	d := s.decider
	failed, good := s.injection.Revision, s.injection.LastReadyRevision
	if d.Revisions.Of(good) == nil {
		return
	}
	// If only the configuration differs, there is nothing to restore: earlier ConfigMap and Secret data is not stored.
	if d.hash(d.Revisions.Of(good)) == d.hash(d.Revisions.Of(failed)) {
		return
	}
	s.assignRevision(good)
	s.markRolledBack(failed)
	s.warnf(reasonRolledBack, "Rolling the pod back to revision %s of SidecarSet %s", good.Name, d.Name)
}

// fallBack repairs a pod that was created with the latest revision before that failed in another pod. It has no
// revision of its own to return to, so it gets the one that new pods get now. The failure policy does not matter.
func (s *podStep) fallBack() (changed bool) {
	d := s.decider
	failed, fallback := s.injection.Revision, pod.SidecarRevision{Name: d.latest.Fallback}
	switch {
	case d.Revisions.Of(fallback) == nil: // the latest revision has not failed
		return false
	case !failed.Equal(d.targetRevision(s.pod)), !s.neverBecameReady():
		return false
	case !d.updatesPods(), len(d.blockingFields(s.pod, s.injection, d.Revisions.Of(fallback))) > 0:
		return false
	}
	s.assignRevision(fallback)
	s.markRolledBack(failed)
	s.warnf(reasonRolledBack, "Revision %s of SidecarSet %s has failed; the pod gets revision %s",
		failed, d.Name, fallback)
	return true
}

// neverBecameReady reports whether the pod is unready, has never stayed ready, and has no other repair under way.
func (s *podStep) neverBecameReady() bool {
	unready := s.pod.StatusCurrent && !s.pod.Ready
	repairing := !s.injection.RolledBackRevision.IsZero() || hotUpgrading(*s.pod.Injection)
	return unready && s.injection.LastReadyRevision.IsZero() && !repairing
}

// rollBackHotUpgrade returns the pod to the revision of its serving slots after a hot upgrade has failed. That includes
// the set's cold-upgrade sidecars. A hot-upgrade sidecar whose new slot is healthy goes back by another hot upgrade.
func (s *podStep) rollBackHotUpgrade() {
	d, inj := s.decider, &s.injection
	failed, serving := inj.Revision, d.servingRevision(*inj)
	if failed.Equal(serving) {
		s.abandonRollback()
		return
	}

	s.recordHotFailure(failed, serving)

	// The fields that block the latest revision have been reported already.
	immutableChanges, immutableSince := inj.ImmutableChanges, inj.ImmutableSince
	s.assignRevision(serving)
	inj.ImmutableChanges = immutableChanges
	inj.ImmutableSince = immutableSince

	// The rollback itself has failed if the pod cannot reach its last ready revision, or is left with a mix of revisions.
	inj.Failed = failed.Equal(inj.LastReadyRevision) || !d.slotsConsistent(*inj)
}

// recordHotFailure decides whether the rollout may try a revision again whose hot upgrade has failed.
func (s *podStep) recordHotFailure(failed, serving pod.SidecarRevision) {
	inj := &s.injection
	if !failed.Equal(inj.LastReadyRevision) { // the ordinary case: a new revision
		s.markRolledBack(failed)
		return
	}
	// The way back has failed: a rollback, or a revert by the user. That revision has worked before, so it is tried again,
	// unless it failed after the handover. Each try would then be an outage.
	if len(s.restored) > 0 && failed.Equal(s.decider.targetRevision(s.pod)) {
		s.markRolledBack(failed)
		return
	}
	// If the pod keeps the revision that it was meant to leave, that no longer counts as rolled back.
	if inj.RolledBackRevision.Equal(serving) {
		inj.RolledBackRevision = pod.SidecarRevision{}
	}
}

// abandonRollback keeps the serving slots after the rollback has failed too, although they belong to different
// revisions. The pod is not updated again until the set has a new revision.
func (s *podStep) abandonRollback() {
	s.markRolledBack(s.injection.Revision)
	s.injection.Failed = true
	sidecars := s.hotSidecars(s.injection.HotUpgrades)
	for _, h := range sidecars {
		h.wanted = h.servingSlot().Revision
		h.apply(onRollbackAbandoned(h.slots.State, h.oldMayNotServe()))
	}
	s.collect(sidecars)
}

// markRolledBack records that the pod did not become ready with a revision. A mark for the pod's target revision is never
// overwritten, because it keeps the rollout from trying that revision again.
func (s *podStep) markRolledBack(revision pod.SidecarRevision) {
	if !s.decider.targetWasRolledBack(s.pod, s.injection) {
		s.injection.RolledBackRevision = revision
	}
}

// targetWasRolledBack reports whether the revision that a pod should get has been rolled back in it.
func (d *decider) targetWasRolledBack(p *PodState, inj pod.Injection) bool {
	return inj.RolledBackRevision.Equal(d.targetRevision(p))
}

// servingRevision returns a revision that all serving slots of a pod match. That is the last ready one, unless a newer
// one has had its handover since. If the slots match no common revision, it returns the last ready one too.
func (d *decider) servingRevision(inj pod.Injection) pod.SidecarRevision {
	candidates := []pod.SidecarRevision{inj.LastReadyRevision, inj.Base}
	for _, name := range slices.Sorted(maps.Keys(inj.HotUpgrades)) {
		slots := inj.HotUpgrades[name]
		candidates = append(candidates, slots.Slot[slots.Serving].Revision)
	}
	for _, revision := range candidates {
		if d.slotsMatch(inj.HotUpgrades, revision, func(slots pod.Slots) int { return slots.Serving }) {
			return revision
		}
	}
	if inj.LastReadyRevision.IsZero() {
		return inj.Base
	}
	return inj.LastReadyRevision
}

// slotsConsistent reports whether all hot-upgrade sidecars of a pod run its revision or are being updated to it. That
// is false after abandonRollback.
func (d *decider) slotsConsistent(inj pod.Injection) bool {
	return d.slotsMatch(inj.HotUpgrades, inj.Revision, pod.Slots.Working)
}

// slotsMatch reports whether the selected slot of every hot-upgrade sidecar has the container that a revision defines.
func (d *decider) slotsMatch(hot map[string]pod.Slots, revision pod.SidecarRevision, selected func(pod.Slots) int) bool {
	set := d.Revisions.Of(revision)
	if set == nil {
		return false
	}
	for name, slots := range hot {
		slot := slots.Slot[selected(slots)]
		if kruise.FindContainer(set, name) != nil && !d.Revisions.keepsContainer(name, slot.Revision, revision) {
			return false
		}
	}
	return true
}
