package revision

import (
	"slices"

	"nodelet.dev/nodelet/internal/apis/apps"
)

// This file has the rules for a release that is available after it has failed. Its outage may be over, or it may be in a crash loop
// that serves for a moment after each restart. The restart back-off can be so long by then that maxCrashes never fit into crashWindow.
// So such a release fails again at the first crash, and passes only after a trialPeriod without a crash.

// isRecovering reports whether the release has failed, has been available since, and has yet to pass.
func (rs *ReleaseState) isRecovering() bool {
	return rs.Candidate != nil && rs.Release.EarlierFailure != nil
}

// RecoversFrom returns the failure of a release that was not rolled back, has been available since, and has yet to pass. It
// returns nil for any other release.
func (rs *ReleaseState) RecoversFrom() *apps.RevisionFailure {
	if !rs.isRecovering() || !rs.Release.KeptAfterFailure {
		return nil
	}
	return &rs.Release.EarlierFailure.RevisionFailure
}

// endFailure stops reporting the failure of a release that has become available, and keeps it until the release passes.
func (j *judge) endFailure() {
	if j.Published() != nil && !j.Release.GoodIsUnstable {
		j.Release.EarlierFailure = j.Failure
	}
	j.Failure = nil
}

// servedBetweenCrashes reports whether a revision was available between the last two of the crashes that have failed it. In an
// outage, a program stays down from its first crash on.
func (o *observation) servedBetweenCrashes() bool {
	for _, count := range o.Crashes {
		if len(count.Times) == maxCrashes && count.Times[maxCrashes-2].Before(o.StartingSince) {
			return true
		}
	}
	return false
}

// userOrdersRollback reports whether the user has set on-failure to Rollback after the pods had to keep a failed release. The
// pods then go back even if they are available at that moment.
func (j *judge) userOrdersRollback() bool {
	hasFailure := j.HasStopped() || j.isRecovering()
	return hasFailure && j.Release.KeptAfterFailure && j.in.OnFailure == apps.OnFailureRollback
}

// rememberLateCrash adds the revision of the pod that has just failed to CrashedLate, if it belongs there.
func (j *judge) rememberLateCrash() {
	if !j.Release.WasAvailable || j.Failure.Overdue {
		return
	}
	for _, p := range j.pods(func(p *Pod) bool { return p.name() == j.Failure.Pod && j.isOnTrial(p) }) {
		others := slices.DeleteFunc(j.CrashedLate, func(r Revision) bool { return r.Template == p.Template })
		j.CrashedLate = slices.Concat(others, []Revision{j.revisionOf(p)})
	}
}

// dropFailedCandidate keeps a new release from making a candidate good that has failed. unreported is a failure that was still
// waiting for its check, or nil.
func (j *judge) dropFailedCandidate(unreported *Failure) {
	switch {
	case j.Candidate == nil:
	case j.hasCrashedLate(*j.Candidate):
		j.Candidate = nil
	case unreported != nil && !unreported.Waiting:
		if !unreported.Overdue {
			j.CrashedLate = append(j.CrashedLate, *j.Candidate)
		}
		j.Candidate = nil
	}
}

// hasCrashedLate reports whether a revision is in CrashedLate.
func (rs *ReleaseState) hasCrashedLate(r Revision) bool {
	return slices.ContainsFunc(rs.CrashedLate, r.isSameAs)
}

// hasProvenItself reports whether a pod has worked for long enough for its revision to become good without a trial.
func (j *judge) hasProvenItself(p *Pod) bool {
	return j.isAvailable(p) && (!j.hasCrashedLate(j.revisionOf(p)) || j.confirmedAfter(p, p.ReadySince, trialPeriod))
}

// inheritsBackoff reports whether a container waits in a crash loop that began before the release. That happens if the release
// has changed something else, such as a label or another container. The container then restarts afresh, as it would in a new pod.
// Otherwise its crashes could be too far apart to fail the release.
func (j *judge) inheritsBackoff(p *Pod, c Container) bool {
	if j.State != Trial || len(c.Crashes) < 2 || !j.isOnTrial(p) {
		return false
	}
	first, last := c.Crashes[0], c.Crashes[1]
	return last.ContainerID == c.ID && first.At.BootID == j.Since.BootID && first.At.Before(j.Since)
}
