package revision

import (
	"slices"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/minready"
	"nodelet.dev/nodelet/internal/pod"
)

// Result is the result of [Judge].
type Result struct {
	ReleaseState
	// Failed means that the release has failed, or has been postponed, in this call.
	Failed bool
	// Evidence is set in the call that finds a failure. That is before Failed if a check comes first, which stops the container.
	Evidence Evidence
	// Resumed means that a rollout begins after a failure: a retry, another trial, or a new release.
	Resumed bool
	// Unsteady names the pods that must stay ready for longer before the rollout is complete, because the release has crashed.
	Unsteady []string
}

// judge holds the state of one call of Judge.
type judge struct {
	ReleaseState
	in      Input
	requeue *minready.Requeue
	// cause is the failure that this call has found, if any.
	cause *Failure
	// evidence is [Result.Evidence].
	evidence Evidence
	// newStart means that this call has begun a trial because a container started from a new build or from edited values.
	newStart bool
}

// maxTransitions limits the transitions in one call of Judge. The longest chain is a first install that begins its trial, enters
// NoRollback, becomes available and settles.
const maxTransitions = 5

// Judge applies what has happened to the pods and the manifests to a release state, and returns the new release state. It adds to requeue
// the times at which it must be called again. The package comment has an example.
func Judge(rs ReleaseState, in Input, requeue *minready.Requeue) Result {
	j := judge{ReleaseState: rs.Declare(in.Desired, in.Now), in: in, requeue: requeue}
	j.AwaitsHook = in.AwaitsHook
	// Decide nothing until all pods have been inspected, because a pod may have become available while the agent was down.
	if !slices.ContainsFunc(in.Pods, func(p Pod) bool { return p.Unobserved }) {
		j.run()
	}
	j.Repair = j.findRepair()
	leftGoodRevision := rs.StartsFromGood() && !j.StartsFromGood()
	resumed := rs.Failure != nil && (j.Since != rs.Since || leftGoodRevision)
	unsteady := j.trackSteadiness()
	return Result{
		ReleaseState: j.ReleaseState, Failed: j.cause != nil && j.Failure != nil, Evidence: j.evidence, Resumed: resumed, Unsteady: unsteady,
	}
}

func (j *judge) run() {
	// A reboot keeps the state, the retries and the crashes counted so far, but starts all timers again, because the downtime of
	// the node says nothing about a revision.
	if j.State != Settled && j.Observed.Since.BootID != j.in.Now.BootID {
		j.Observed = observation{
			Since: j.in.Now, MinDuration: j.Observed.MinDuration, Crashes: j.Observed.Crashes, Unreported: j.Observed.Unreported,
		}
	}
	if j.in.Withdrawn {
		j.Candidate, j.Observed.AvailableSince = nil, pod.Timestamp{}
	}
	j.updateGood()
	j.trackWithdrawal()
	for range maxTransitions {
		j.trackPendingChecks()
		j.markStartedBeforeRollout()
		if !j.apply(j.nextEvent()) {
			break
		}
	}
	if j.in.Withdrawn { // a timer that began again in each call would change the release state, which causes the next call
		j.Observed.AvailableSince = pod.Timestamp{}
	}
	j.dropUnusedRevisions()
	if j.State == Settled && j.Copy.Stage != DataRestored { // after a revert, the status says where the displaced data is
		j.forgetOldCopy()
	}

	j.NoRollbackReason, j.Migrated, j.Release.MissedRestore = rollbackAllowed, nil, false
	if j.State == NoRollback {
		j.NoRollbackReason = j.findNoRollbackReason()
		j.Release.KeptAfterFailure = j.KeepsFailedPods() && j.Published() != nil
	}
	if len(j.Good) == 0 {
		return // no pod has anything to go back to
	}
	if !j.StartsFromGood() {
		j.Migrated = j.heldByMigration()
	}
	j.Unproven = names(j.pods(j.isUnproven))
	j.ReachedNoPod = len(j.pods(func(p *Pod) bool { return p.Reached })) == 0
	j.findOutdated()
	j.SinceFailure = j.observeSinceFailure()
}

// apply takes the transition for an event, and reports whether there is one.
func (j *judge) apply(e event) bool {
	if e == noEvent { // the usual case, which need not build the table
		return false
	}
	t, ok := transitions()[stateAndEvent{j.State, e}]
	if !ok {
		return false
	}
	ended := j.Observed
	if t.next != j.State || e == newRelease {
		j.StateSince, j.Observed = j.in.Now.Wall, observation{Since: j.in.Now}
	}
	j.State, j.Observed.Unreported, j.Observed.FailedSince = t.next, nil, pod.Timestamp{}
	if !j.StartsFromGood() {
		j.Checking = nil
	}
	for _, s := range t.steps {
		j.do(s, ended)
	}
	return true
}

// do carries out a step of a transition. ended is what was observed in the state before the transition.
func (j *judge) do(s step, ended observation) {
	switch s {
	case beginRelease:
		j.dropFailedCandidate(ended.Unreported)
		j.promoteCandidate()
		j.forgetOldCopy()
		j.Since, j.Failure, j.Release, j.Outdated, j.CrashedAfterServing = j.in.Now, nil, release{}, nil, false
	case recordCandidate:
		j.recordCandidate()
		j.endFailure()
		j.Release.WasAvailable = true
	case settle:
		if j.Candidate != nil {
			j.markObsoleteCopies()
		}
		j.endTrialOfCopies()
		j.promoteCandidate()
		j.Good[len(j.Good)-1].dropChecksAfterRevert()
		j.Failure, j.CrashedLate, j.Release, j.Observed = nil, nil, release{}, observation{}
	case recordFailure:
		j.recordFailure(ended)
	case refuse:
		j.refuseRelease()
	case countRetry:
		j.Release.Retries++
		j.Release.KeptAfterFailure = false
	case extendTrial:
		j.Release.KeptAfterFailure, j.Release.GoodIsUnstable = false, ended.servedBetweenCrashes()
		if !j.Release.GoodHasServed {
			j.Observed.MinDuration = min(2*j.Release.LastTrialDuration, maxExtendedTrial)
		}
	case tryNewerFiles:
		j.Good[len(j.Good)-1] = j.LastGood().withMountedFiles()
	case endWait:
		j.Failure = nil
		j.Release.Waits++
	}
}

// recordFailure stores the cause that this call has found. The release is no longer a candidate, even if it had been available.
func (j *judge) recordFailure(ended observation) {
	failure, good := j.cause, j.LastGood()
	failure.At, failure.IsRepair = j.in.Now, j.findRepair().Exists()
	if j.Failure != nil {
		failure.At = j.Failure.At
	}
	j.recordChanges(failure)
	j.recordChangedSets(failure)
	j.recordSecretsHashes(failure)
	inheritsData := len(j.pods(func(p *Pod) bool { return len(p.successors(&good)) > 0 })) > 0
	if inheritsData || !good.Sets.Excludes(failure.Set) {
		failure.Set = ""
	}
	j.Failure, j.Candidate = failure, nil
	// If the user has reverted to an older template, the template that has now failed is still among the good revisions. Remove it.
	if good.Template != j.Desired.Template {
		j.Good = slices.DeleteFunc(j.Good, func(r Revision) bool { return r.Template == j.Desired.Template })
	}
	if !failure.Waiting {
		j.Release.EarlierFailure, j.Release.GoodIsUnstable = nil, false
		j.rememberLateCrash()
		j.planRetries(ended)
	}
}

// planRetries records when the release that has just failed is tried again.
func (j *judge) planRetries(ended observation) {
	failure, good := j.Failure, j.LastGood()
	j.Release.TrialIsCostly = failure.Overdue || slices.ContainsFunc(j.pods(j.isOnTrial), j.canMigrate)
	// Each try may keep the pods down for minutes, so only the last retry is left.
	if failure.Overdue {
		j.Release.Retries = max(j.Release.Retries, maxRetries-1)
	}
	// Under Hold, a failing retry would not be rolled back, and so would keep a working pod down. The release loses its retries,
	// and does not get them back if the annotation is removed.
	if j.in.OnFailure == apps.OnFailureHold {
		j.Release.Retries = maxRetries
	}
	if !ended.TriedSince.IsZero() {
		j.Release.LastTrialDuration = ended.TriedSince.Since(j.in.Now)
	}
	for _, p := range j.pods(func(p *Pod) bool { return p.Reached }) {
		for _, c := range p.Containers {
			before := good.Containers[c.Name]
			if (p.Template == good.Template || c.SpecHash == before.SpecHash) && c.Differs(before.Inputs) {
				j.Release.RestoredContainers = union(j.Release.RestoredContainers, []string{c.Name})
			}
		}
	}
}

// isOnTrial reports whether a pod runs the release: it has the desired template, and runs something other than the good revision.
// That can be a new template, a new build of the same tag, edited values, or other SidecarSets. It does not depend on the state, so
// a pod that has yet to go back after a failure is on trial too. A pod that awaits its retry is not, whatever its template.
func (j *judge) isOnTrial(p *Pod) bool {
	return p.Reached && !j.awaitsRetry(p) && (!j.runs(p, j.LastGood()) || hasLostTag(p))
}

// isUnproven is narrower than isOnTrial. It also requires that no pod has been available with what this pod runs, so a pod that
// runs the candidate is on trial, but not unproven.
func (j *judge) isUnproven(p *Pod) bool {
	return j.isOnTrial(p) && (j.Candidate == nil || !j.runs(p, *j.Candidate) || hasLostTag(p))
}

func hasLostTag(p *Pod) bool {
	return slices.ContainsFunc(p.Containers, func(c Container) bool { return c.TagLost })
}

// hasReturned reports whether a pod has gone back from a failed hot upgrade since the state began.
func (j *judge) hasReturned(p *Pod) bool {
	return p.Returned != nil && !p.Returned.At.Before(j.Observed.Since)
}

func (j *judge) pods(matches func(*Pod) bool) (out []*Pod) {
	for i := range j.in.Pods {
		if p := &j.in.Pods[i]; matches(p) {
			out = append(out, p)
		}
	}
	return out
}

func names(pods []*Pod) (out []string) {
	for _, p := range pods {
		out = append(out, p.name())
	}
	return out
}

// union returns a new, sorted list.
func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}
