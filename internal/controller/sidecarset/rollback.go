package sidecarset

import (
	"cmp"
	"maps"
	"slices"

	apiequality "k8s.io/apimachinery/pkg/api/equality"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/controller/hotupgrade"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/pod"
)

// A pod goes back when package revision chooses the good revision for it, or when its hot upgrade fails.

// followChoice returns a pod to the last good revision, and allows the retry of a failed hot upgrade.
func (s *podStep) followChoice() (changed bool) {
	d, inj := s.decider, &s.injection
	if !inj.RolledBackRevision.IsZero() && isRetried(&s.group, *inj) {
		inj.RolledBackRevision, inj.Cause = pod.SidecarRevision{}, ""
		return true
	}
	action := s.group.ActionFor(s.pod.Pod.Name, "", d.History.progress(s.pod.Release, &s.group, s.pod.Pod.Name))
	if action.From == revision.UseDesired {
		return false
	}
	good := s.lastGoodRevision()
	if !s.mustReturnTo(good) {
		return false
	}
	if !s.canReturnInPlace(d.Revisions.Of(good)) {
		s.needsNewPod = runsForever(s.pod.Pod)
		return false
	}
	s.assignRevision(good)
	s.warnf(reasonRolledBack, "Rolling the pod back to revision %s of SidecarSet %s, because %s", good, d.Name, action.Reason)
	return true
}

// mustReturnTo reports whether the pod has to get the last good revision now.
func (s *podStep) mustReturnTo(good pod.SidecarRevision) bool {
	d, inj := s.decider, s.injection
	hasFailed := s.group.StartsFromGood() || s.pod.Release != nil && s.pod.Release.failed()
	switch {
	case d.Revisions.Of(good) == nil, !s.pod.StatusCurrent:
		return false
	case hotupgrade.InProgress(inj): // the state machine rolls it back
		return false
	case s.pod.Ready && !hasFailed, s.group.RunsGood(new(d.podToJudge(s.pod))):
		return false
	case good.Equal(inj.Revision): // pins restore its images and values
		return false
	}
	// A hot upgrade to the good revision can fail too, and is then not repeated at once.
	failedBefore := inj.RolledBackRevision.Equal(good) || inj.Failed && !d.isReached(s.pod, inj.Revision)
	return !failedBefore || s.Elapsed(inj.AssignedAt, s.options.Deadline)
}

func (s *podStep) lastGoodRevision() pod.SidecarRevision {
	good := s.group.LastGood()
	hashes := pod.ConfigHashes{}
	for name, current := range s.injection.Revision.ConfigHashes {
		hashes[name] = cmp.Or(good.Containers[name].ConfigHash, current)
	}
	return pod.SidecarRevision{Name: good.Template}.WithConfigHashes(hashes)
}

// canReturnInPlace is false if the pod was created with the failed revision, and has parts of it that no update changes.
func (s *podStep) canReturnInPlace(good *kruise.SidecarSet) bool {
	d, inj := s.decider, s.injection
	if inj.Base.Name != inj.Revision.Name {
		return true
	}
	regularInits := func(set *kruise.SidecarSet) []kruise.Container {
		return slices.DeleteFunc(slices.Clone(set.Spec.InitContainers), kruise.IsNative)
	}
	sameInits := apiequality.Semantic.DeepEqual(regularInits(d.Revisions.Of(inj.Base)), regularInits(good))
	return sameInits && d.updatesPods() && len(d.blockingFields(s.pod, inj, good)) == 0
}

// isAbandoned reports whether an unproven revision keeps a pod down that its set no longer manages. Neither a rollback nor a
// fix would ever reach it.
func (s *podStep) isAbandoned() bool {
	d := s.decider
	group, wasJudged := d.latest.Groups[GroupOf(s.pod.Pod)]
	unproven := !stayedReady(s.injection) || wasJudged && (len(group.Good) == 0 || s.action().OnTrial)
	if s.pod.Ready || !s.pod.isObservable() || !unproven || !runsForever(s.pod.Pod) || s.options.OnFailure == apps.OnFailureHold {
		return false
	}
	return slices.ContainsFunc(Describe(d.Revisions, s.injection, s.pod.Describe), func(c revision.Container) bool {
		hangs := c.Started && !c.Ready && !stayedReady(s.injection)
		return len(c.Crashes) > 1 && !c.Ready || c.CreateError != "" || hangs && s.DeadlinePassed(s.injection.AssignedAt)
	})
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
		h.AbandonRollback()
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
		if kruise.FindContainer(set, name) != nil && !d.Revisions.KeepsContainer(name, slot.Revision, revision) {
			return false
		}
	}
	return true
}
