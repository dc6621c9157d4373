package revision

import (
	"cmp"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/backoff"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/minready"
)

const (
	// probationPeriod is how long a good revision can still fail after the last pod got it.
	probationPeriod = 10 * time.Minute
	// maxPredecessors limits the revisions that are kept for a series of releases within that period.
	maxPredecessors = 4
	// A failed revision is retried after a delay that doubles between these limits.
	retryInitial, retryMax = 30 * time.Second, time.Hour
)

// Verdict is the result of [Judge].
type Verdict struct {
	History
	// Failed means that the desired revision has failed in this call, and Revoked that a good one has.
	Failed, Revoked bool
}

// judge holds the state of one call of Judge.
type judge struct {
	Verdict
	in      Input
	requeue *minready.Requeue
}

// Judge returns the history after the given state of the pods, and adds the timers that it depends on to requeue.
func Judge(h History, in Input, requeue *minready.Requeue) Verdict {
	j := judge{Verdict: Verdict{History: h.Declare(in.Desired, in.Now)}, in: in, requeue: requeue}
	j.AwaitsHook = in.AwaitsHook
	if slices.ContainsFunc(in.Pods, func(p Pod) bool { return p.Unobserved }) {
		return j.Verdict // a pod may have become available while the agent was down
	}
	if j.SuspectEdited(in.Neighbours) {
		j.Retries = 0
		j.beginTrial(in.Now)
	}

	// Step 1: An available pod makes its revision the last good one.
	j.recordAvailablePods()
	if len(j.Good) == 0 {
		return j.Verdict
	}
	j.recordSidecarSets()
	j.trackProbation()

	// Step 2: Collect the evidence.
	j.trackMigrations()
	j.countExits()

	// Step 3: Fail the desired revision, or retry it.
	wasHeld := j.Failure != nil && len(j.Held) > 0
	if j.findHeld(); wasHeld && len(j.Held) == 0 {
		j.Evidence.reset() // it concerns the failed revision, and not the one that is restored now
	}
	if j.Failure == nil {
		j.judgeRelease()
	} else {
		j.judgeFallback()
	}

	// Step 4: Find the pods that must not go back, and the containers that must restart.
	j.findHeld()
	j.findOutdated()
	j.trackTaints()
	j.OnTrial = names(j.pods(j.onTrial))
	j.Withheld = len(j.pods(func(p *Pod) bool { return p.Reached })) == 0
	return j.Verdict
}

// judgeRelease judges the pods on trial or, if there are none, a good revision on probation.
func (j *judge) judgeRelease() {
	failed := j.pods(func(p *Pod) bool { return p.Failure != nil })
	trial := j.pods(j.onTrial)
	switch {
	case len(failed) > 0:
		if failed[0].Reached && j.onProbation() && j.runsLastGood(failed[0]) {
			j.revokeLastGood()
		}
		j.fail(new(*failed[0].Failure))
	case len(trial) > 0:
		if failure := cmp.Or(j.findFailure(trial), j.findBlocked(trial)); failure != nil {
			j.fail(failure)
		}
	case j.onProbation():
		pods := j.pods(j.runsLastGood)
		if failure := j.findFailure(pods); failure != nil {
			j.revokeLastGood()
			if pods[0].Reached { // otherwise a later revision is desired already
				j.fail(failure)
			}
		}
	default:
		j.Evidence.reset()
	}
}

// judgeFallback runs while the desired revision has failed.
func (j *judge) judgeFallback() {
	if j.Failure.Waiting {
		j.retryAfterBackoff()
		return
	}
	if len(j.Held) > 0 { // the deadline may still end the hold
		if j.findOverdue(j.pods(j.onTrial)) != nil && !j.Failure.Overdue {
			j.Failure.Overdue = true
			j.Evidence.reset()
		}
		return
	}
	restored := j.pods(j.runsLastGood)
	fails := cmp.Or(j.findFailure(restored), j.findBlocked(restored)) != nil
	switch {
	case !fails || slices.ContainsFunc(restored, (*Pod).ready):
		return
	case j.onProbation() && (j.Retries > 0 || j.Evidence.WasAvailable): // it crashes late, or neither has worked in its turn
		j.revokeLastGood()
	case j.LastGood().hasNewerFiles(): // its programs may have reloaded those, and the older values no longer work
		j.restoreNewerFiles()
	default: // the good revision fails too, so the change may not be the cause
		j.retryAfterBackoff()
	}
}

func (j *judge) fail(failure *Failure) {
	if j.LastGood().Template != j.Desired.Template { // after a revert, the template that has failed was good once
		j.Good = slices.DeleteFunc(j.Good, func(r Revision) bool { return r.Template == j.Desired.Template })
	}
	failure.At, failure.Late = j.in.Now, j.Revoked
	failure.Changes = j.changes(failure)
	failure.Suspects = j.suspects(failure)
	inheritsData := len(j.pods(func(p *Pod) bool { return len(p.successors(new(j.LastGood()))) > 0 })) > 0
	if j.in.OnFailure == apps.OnFailureHold || inheritsData || !j.LastGood().Sets.Excludes(failure.Set) {
		failure.Set = ""
	}
	j.Failure = failure
	j.Failed = true
	if j.findHeld(); len(j.Held) == 0 {
		j.Evidence.reset()
	}
}

func (j *judge) retryAfterBackoff() {
	if j.Desired.Values.Incomplete {
		return // only an edit can help
	}
	if !j.elapsed(j.Failure.At, backoff.Delay(j.Retries+1, retryInitial, retryMax)) {
		return
	}
	j.Retries++
	j.beginTrial(j.in.Now)
	// Pods with another template get the desired one from the rollout. The others only lose their pins.
	for _, p := range j.pods(func(p *Pod) bool { return p.Reached && !p.ready() }) {
		for _, c := range p.Containers {
			if c.PinHash != "" && c.ID != "" && !c.Ready {
				j.Outdated = append(j.Outdated, c.ID)
			}
		}
	}
}

// findHeld lists the pods that keep the desired revision even if it fails.
func (j *judge) findHeld() {
	good := j.LastGood()
	overdue := j.Failure != nil && j.Failure.Overdue
	j.Held = nil
	switch {
	case j.in.OnFailure == apps.OnFailureRollback:
	case j.in.OnFailure == apps.OnFailureHold && j.Failure != nil:
		j.Held = union(good.MigratedIn, names(j.pods(j.onTrial)))
	case overdue && j.deadlineEndsHold():
	default:
		j.Held = good.MigratedIn // an old program may not read migrated data
	}
}

// deadlineEndsHold is false once a later revision has served with the data.
func (j *judge) deadlineEndsHold() bool { return j.in.DeadlineRestores && !j.LastGood().HadSuccessor }

// findOutdated lists the containers that must restart because their pod's revision has the same template, but other inputs.
func (j *judge) findOutdated() {
	var outdated, earlier []string
	for i := range j.in.Pods {
		p := &j.in.Pods[i]
		for _, c := range j.judged(p) {
			switch {
			case c.ID == "":
			case slices.Contains(j.Outdated, c.ID), c.Set == "" && !j.Proves(p) && j.isOutdated(p, c):
				outdated = append(outdated, c.ID)
			case slices.Contains(j.Earlier, c.ID):
				earlier = append(earlier, c.ID)
			}
		}
	}
	j.Outdated, j.Earlier = outdated, earlier
}

// isOutdated reports whether a container must restart, in a pod that runs no good revision.
func (j *judge) isOutdated(p *Pod, c Container) bool {
	if pin, pinned := j.Pins(p.name(), p.Template, p.Reached).Containers[c.Name]; pinned {
		// A container that was created with this pin would only start from the same inputs again.
		return c.Differs(pin) && c.PinHash != pin.Hash() && (j.Failure != nil || !p.ready())
	}
	migrating := c.Init && !c.RunningSince.IsZero()
	return p.Reached && !migrating && c.ValuesDiffer(c.Next) // the edit may be the fix
}

func (j *judge) onTrial(p *Pod) bool {
	reverted := p.Template == j.Desired.Template && p.Template != j.LastGood().Template
	triesWithoutStart := slices.ContainsFunc(p.Containers, func(c Container) bool { return c.TagLost || j.failsReload(c) })
	return p.Reached && (reverted || triesWithoutStart || !j.Proves(p))
}

// failsReload reports whether a container's pod has become unready soon after its mounted files were edited, and no other pod
// works with them.
func (j *judge) failsReload(c Container) bool {
	if c.ReloadFailedAt.IsZero() {
		return false
	}
	delay := c.ReloadFailedAt.Sub(j.ConfiguredAt.Wall.Truncate(time.Second)) // a condition may lack the fraction of a second
	return delay >= 0 && delay < probationPeriod && !slices.ContainsFunc(j.in.Pods, func(p Pod) bool { return p.Reached && !p.Down })
}

func (j *judge) runsLastGood(p *Pod) bool { return p.runs(j.LastGood()) }

func (j *judge) available(p *Pod) bool { return j.wasReadyFor(p, p.MinReady) }

// wasReadyFor reports whether a pod has been ready for a period, and otherwise schedules the check that can confirm it.
func (j *judge) wasReadyFor(p *Pod, period time.Duration) bool {
	return p.ready() && j.requeue.WasReadyFor(p.Readiness, period, j.in.Now)
}

// elapsed reports whether a period has passed, and otherwise schedules a decision for its end.
func (j *judge) elapsed(since pod.Timestamp, period time.Duration) bool {
	if since.Age(j.in.Now) >= period {
		return true
	}
	j.requeue.WakeAt = pod.Earliest(j.requeue.WakeAt, since.Expiry(period, j.in.Now))
	return false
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
