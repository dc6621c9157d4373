package revision

import (
	"slices"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/minready"
	"nodelet.dev/nodelet/internal/pod"
)

// Result is the result of [Judge].
type Result struct {
	History
	// Failed means that the desired revision has failed in this call, and Resumed that its rollout begins again after a failure.
	Failed, Resumed bool
}

// judge holds the state of one call of Judge.
type judge struct {
	History
	in      Input
	requeue *minready.Requeue
	// cause is the failure that an event has found, and newStart means that a start has begun the trial in this call.
	cause    *Failure
	newStart bool
}

// maxTransitions limits one call of Judge. The longest chain is a trial that begins, is held, and becomes available.
const maxTransitions = 5

// Judge returns the history after the given state of the pods, and adds the timers that it depends on to requeue.
func Judge(h History, in Input, requeue *minready.Requeue) Result {
	j := judge{History: h.Declare(in.Desired, in.Now), in: in, requeue: requeue}
	j.AwaitsHook = in.AwaitsHook
	// A pod may have become available while the agent was down.
	if !slices.ContainsFunc(in.Pods, func(p Pod) bool { return p.Unobserved }) {
		j.run()
	}
	resumed := h.Failure != nil && (j.Since != h.Since || h.StartsFromGood() && !j.StartsFromGood())
	return Result{History: j.History, Failed: j.cause != nil && j.Failure != nil, Resumed: resumed}
}

func (j *judge) run() {
	if j.State != Settled && j.Observed.Since.BootID != j.in.Now.BootID { // downtime of the node says nothing about a revision
		j.Observed = observation{Since: j.in.Now, MinDuration: j.Observed.MinDuration, Crashes: j.Observed.Crashes}
	}
	if j.in.Withdrawn {
		j.Candidate, j.Observed.AvailableSince = nil, pod.Timestamp{}
	}
	j.updateGood()
	for range maxTransitions {
		j.trackMigrations()
		if !j.apply(j.nextEvent()) {
			break
		}
	}
	j.dropUnusedRevisions()

	j.NoRollbackReason, j.Migrated = rollbackAllowed, nil
	if j.State == NoRollback {
		j.NoRollbackReason = j.findNoRollbackReason()
	}
	if len(j.Good) == 0 {
		return // no pod has anything to go back to
	}
	if !j.StartsFromGood() && j.protectsData() {
		j.Migrated = j.LastGood().MigratedIn
	}
	j.Unproven = names(j.pods(j.isUnproven))
	j.ReachedNoPod = len(j.pods(func(p *Pod) bool { return p.Reached })) == 0
	j.findOutdated()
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
	j.State = t.next
	for _, s := range t.steps {
		j.do(s, ended)
	}
	return true
}

// do carries out a step. ended is the turn before the transition.
func (j *judge) do(s step, ended observation) {
	switch s {
	case beginRelease:
		j.promoteCandidate()
		j.Since, j.Failure, j.Release, j.Outdated = j.in.Now, nil, release{}, nil
	case recordCandidate:
		j.recordCandidate()
		j.Failure, j.Release.WasAvailable = nil, true
	case settle:
		j.promoteCandidate()
		j.Good[len(j.Good)-1].MigratedIn = nil // as after a revert: the user has decided
		j.Failure, j.Release, j.Observed = nil, release{}, observation{}
	case recordFailure:
		j.recordFailure(ended)
	case countRetry:
		j.Release.Retries++
	case extendTrial:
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

func (j *judge) recordFailure(ended observation) {
	failure, good := j.cause, j.LastGood()
	if failure == nil {
		return // a first install reports no failure
	}
	failure.At = j.in.Now
	if j.Failure != nil {
		failure.At = j.Failure.At
	}
	failure.Changes = j.changes(failure)
	j.recordChangedSets(failure)
	inheritsData := len(j.pods(func(p *Pod) bool { return len(p.successors(&good)) > 0 })) > 0
	if inheritsData || !good.Sets.Excludes(failure.Set) {
		failure.Set = ""
	}
	j.Failure, j.Candidate = failure, nil
	if good.Template != j.Desired.Template { // after a revert, the template that has failed was good once
		j.Good = slices.DeleteFunc(j.Good, func(r Revision) bool { return r.Template == j.Desired.Template })
	}
	if !failure.Waiting {
		j.planRetries(ended)
	}
}

// planRetries records how the revision that has just failed is tried again.
func (j *judge) planRetries(ended observation) {
	failure, good := j.Failure, j.LastGood()
	j.Release.TrialIsCostly = failure.Overdue || slices.ContainsFunc(j.pods(j.isOnTrial), j.canMigrate)
	if failure.Overdue { // each try may take minutes
		j.Release.Retries = max(j.Release.Retries, maxRetries-1)
	}
	if j.in.OnFailure == apps.OnFailureHold { // a retry would take down a pod for good
		j.Release.Retries = maxRetries
	}
	if !ended.TriedSince.IsZero() {
		j.Release.LastTrialDuration = ended.TriedSince.Since(j.in.Now)
	}
	for _, p := range j.pods(func(p *Pod) bool { return p.Reached && p.Template == good.Template }) {
		for _, c := range p.Containers {
			if c.Differs(good.Containers[c.Name].Inputs) {
				j.Release.RestoredContainers = union(j.Release.RestoredContainers, []string{c.Name})
			}
		}
	}
}

// isOnTrial reports whether a pod has the desired revision, and that is not the good one.
func (j *judge) isOnTrial(p *Pod) bool {
	return p.Reached && (!j.runs(p, j.LastGood()) || hasLostTag(p))
}

// isUnproven reports whether a pod is on trial, and no pod has been available with what it runs.
func (j *judge) isUnproven(p *Pod) bool {
	return j.isOnTrial(p) && (j.Candidate == nil || !j.runs(p, *j.Candidate) || hasLostTag(p))
}

func hasLostTag(p *Pod) bool {
	return slices.ContainsFunc(p.Containers, func(c Container) bool { return c.TagLost })
}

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
