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

// A pod is rolled back in two cases: package revision chooses the good revision for the pod, or a hot upgrade fails in the pod.

// returnToGoodOrRetry carries out what package revision has chosen for the pod. If the revision of a failed hot upgrade is to be
// tried again, it clears the pod's record of that rollback. If the pod is to start from the last good revision, it assigns that
// revision, or requests a new pod where an update in place is impossible.
func (s *podStep) returnToGoodOrRetry() (changed bool) {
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
	hasFailed := s.group.StartsFromGood() || (s.pod.Release != nil && s.pod.Release.failed())
	switch {
	case d.Revisions.Of(good) == nil, !s.pod.StatusCurrent:
		return false
	case hotupgrade.InProgress(inj): // the hot-upgrade state machine does the rollback
		return false
	// Package revision names the pods that keep a failed release, but only among the pods that it judges.
	case s.group.KeepsFailedPods() && !d.isJudged(s.pod) && d.isReached(s.pod, inj.Revision):
		return false
	case s.pod.Ready && !hasFailed, s.group.RunsGood(new(d.podToJudge(s.pod))):
		return false
	case good.Equal(inj.Revision): // the pod already has the good template, and pins restore the images and values
		return false
	}
	// The update to the good revision can fail too. It is then repeated only after another progress deadline.
	failedBefore := inj.RolledBackRevision.Equal(good) || (inj.Failed && !d.isReached(s.pod, inj.Revision))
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

// canReturnInPlace reports whether an update in place can return the pod to the good revision. It cannot if the pod was created
// with the failed revision, and that revision differs in parts that no update changes, such as regular init containers. It also
// cannot if such a pod's set has the strategy NotUpdate.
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

// isAbandoned reports whether a pod that the set no longer manages is kept down by a revision that has never worked or is still
// on trial. Neither a rollback nor a fix would ever reach such a pod, so the caller removes the sidecars.
func (s *podStep) isAbandoned() bool {
	d := s.decider
	group, wasJudged := d.latest.Groups[GroupOf(s.pod.Pod)]
	isOnTrial := wasJudged && (len(group.Good) == 0 || s.action().OnTrial)
	unproven := !stayedReady(s.injection) || isOnTrial
	if s.pod.Ready || !s.pod.isObservable() || !unproven || !runsForever(s.pod.Pod) || s.options.OnFailure == apps.OnFailureHold {
		return false
	}
	return slices.ContainsFunc(Describe(d.Revisions, s.injection, s.pod.Describe), func(c revision.Container) bool {
		hangs := c.Started && !c.Ready && !stayedReady(s.injection)
		keepsCrashing := len(c.Crashes) > 1 && !c.Ready
		keepsFailing := keepsCrashing || c.CreateError != ""
		return keepsFailing || (hangs && s.DeadlinePassed(s.injection.AssignedAt))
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

	// assignRevision clears the fields that block the latest revision. Keep them, so that they are not reported a second time.
	immutableChanges, immutableSince := inj.ImmutableChanges, inj.ImmutableSince
	s.assignRevision(serving)
	inj.ImmutableChanges = immutableChanges
	inj.ImmutableSince = immutableSince

	// The rollback itself has failed if the pod cannot reach its last ready revision, or is left with a mix of revisions.
	inj.Failed = failed.Equal(inj.LastReadyRevision) || !d.slotsConsistent(*inj)
}

// recordHotFailure records whether the rollout may give the pod a revision again after the hot upgrade to that revision has
// failed.
func (s *podStep) recordHotFailure(failed, serving pod.SidecarRevision) {
	inj := &s.injection
	if !failed.Equal(inj.LastReadyRevision) { // the ordinary case: a new revision
		s.markRolledBack(failed)
		return
	}
	// The failed upgrade was a return to the last ready revision, by a rollback or by a user's revert. That revision has worked
	// before, so it is tried again. The exception is a failure after the handover, because each further attempt would be an outage.
	if len(s.restored) > 0 && failed.Equal(s.decider.targetRevision(s.pod)) {
		s.markRolledBack(failed)
		return
	}
	// If the pod now stays at the revision that it was being rolled back from, that revision no longer counts as rolled back.
	if inj.RolledBackRevision.Equal(serving) {
		inj.RolledBackRevision = pod.SidecarRevision{}
	}
}

// abandonRollback gives up after a rollback has failed too. The serving slots keep running, although they belong to different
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

// markRolledBack records that the pod did not become ready with a revision. If the pod's target is already recorded as rolled
// back, that record is kept, because it stops the rollout from trying the target again.
func (s *podStep) markRolledBack(revision pod.SidecarRevision) {
	if !s.decider.targetWasRolledBack(s.pod, s.injection) {
		s.injection.RolledBackRevision = revision
	}
}

// targetWasRolledBack reports whether the pod has already been rolled back from the revision that it should get.
func (d *decider) targetWasRolledBack(p *PodState, inj pod.Injection) bool {
	return inj.RolledBackRevision.Equal(d.targetRevision(p))
}

// servingRevision returns a revision that all serving slots of a pod match. That is the last ready revision, unless a newer
// revision has had its handover since. If the slots match no common revision, it also returns the last ready revision, or the
// pod's first revision if the pod was never available.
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

// slotsConsistent reports whether all hot-upgrade sidecars of a pod run the pod's revision or are being updated to it. The slots
// are inconsistent after abandonRollback.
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
