package revision

import (
	"cmp"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/backoff"
	"nodelet.dev/nodelet/internal/pod"
)

// This file derives the events of states.go from the health of the pods.

// nextEvent returns what has happened in the current state. A new release and a newly available pod take precedence
// over what each state watches for.
func (j *judge) nextEvent() event {
	unproven := j.pods(j.isUnproven)
	switch {
	case j.State == Settled && len(j.Good) == 0:
		return newRelease // a first install begins
	case j.State == NoRollback && j.Failure == nil && len(j.Good) > 0:
		return newRelease // it is no longer a first install, because a pod of an earlier template has become available after all
	case len(unproven) > 0 && (j.State == Settled || j.Candidate != nil):
		// The manifests are the same, but a container has started from a new build of its tag, or from edited values.
		j.newStart = true
		return newRelease
	case j.HasEditedSet(j.in.SetVersion), j.StartsFromGood() && j.runsDesiredValues():
		return newRelease
	case slices.ContainsFunc(unproven, j.isAvailable) && !j.userOrdersRollback():
		return releaseBecameAvailable
	case j.StartsFromGood() && j.hasMigratedLate():
		return releaseMigratedLate
	}
	return j.eventOfState()
}

// eventOfState returns the event that the current state watches for, if it has happened.
func (j *judge) eventOfState() event {
	switch j.State {
	case Trial, Retry:
		return j.trialEvent()
	case NoRollback:
		return j.noRollbackEvent()
	case Restored:
		return j.restoredEvent()
	case Postponed:
		return j.postponedEvent()
	case Settled:
	}
	return noEvent
}

// trialEvent returns what has happened to the release in a Trial or a Retry.
func (j *judge) trialEvent() event {
	if len(j.Good) == 0 {
		return firstInstallIsStarting // it waits in NoRollback until a pod is available
	}
	if j.Copy.RefusesRelease { // the release has not started, so nothing speaks against a rollback
		j.cause = j.failureForLackOfRoom()
		return copyHasNoRoom
	}
	if failure := j.Observed.Unreported; failure != nil {
		return j.failWith(new(*failure))
	}
	if returned := j.pods(j.hasReturned); len(returned) > 0 {
		return j.failWith(new(*returned[0].Returned))
	}
	if j.isRecovering() && j.userOrdersRollback() {
		return j.failWith(new(*j.Release.EarlierFailure))
	}
	return j.eventOfPodsOnTrial()
}

// eventOfPodsOnTrial returns whether the pods that run the release show that it has passed, has failed or cannot start.
func (j *judge) eventOfPodsOnTrial() event {
	onTrial := j.pods(j.isOnTrial)
	reachedAll := !slices.ContainsFunc(j.in.Pods, func(p Pod) bool { return !p.Reached })
	if j.Candidate == nil && len(onTrial) == 0 && reachedAll && j.hasNothingToTry() {
		return releasePassed
	}
	serves, failure := j.observe(onTrial)
	switch {
	case serves && reachedAll && j.elapsed(j.Observed.AvailableSince, trialPeriod):
		return releasePassed
	case failure == nil: // the release still has time
	case failure.Waiting, j.elapsed(j.Observed.TriedSince, j.Observed.MinDuration):
		return j.failWith(failure)
	}
	return noEvent
}

// failWith keeps the cause for the step recordFailure, and returns the event that ends the trial. That event depends on the check
// of the data, so a failure is reported only once the workers have answered, or after maxCheckTime.
func (j *judge) failWith(cause *Failure) event {
	if j.Observed.Unreported == nil {
		j.evidence = cause.Evidence
	}
	waits := j.stopAndCheckContainers()
	j.runTimer(&j.Observed.FailedSince, waits)
	if waits && (cause.Waiting || !j.elapsed(j.Observed.FailedSince, maxCheckTime)) {
		j.Observed.Unreported = cause
		return noEvent
	}
	j.Observed.Unreported = nil
	mayGoBack := j.findNoRollbackReason() == rollbackAllowed
	if cause.Waiting && !mayGoBack { // the pod keeps waiting, and the trial continues
		return noEvent
	}
	j.cause = cause
	switch {
	case !mayGoBack:
		return releaseFailedWithoutRollback
	case cause.Waiting:
		return releaseCannotStart
	}
	return releaseFailed
}

// hasNothingToTry reports whether a trial that no pod takes part in is over. That happens after the edit of a value that
// containers read only at their next start, and after a revert to the good template. While some pod is not available, the trial
// continues, because that pod may be about to start from the desired revision.
func (j *judge) hasNothingToTry() bool {
	if j.Failure == nil && j.Desired.Template == j.LastGood().Template {
		return true // only values have changed, and no container has started with them
	}
	if j.Failure != nil && len(j.Failure.SetVersions) > 0 && !j.elapsed(j.Observed.Since, injectionTime) {
		return false // the SidecarSet that is retried may not have reached the pods yet
	}
	running := j.pods(func(p *Pod) bool { return !p.Suspended })
	return len(running) > 0 && !slices.ContainsFunc(running, func(p *Pod) bool { return !j.isAvailable(p) || j.awaitsRetry(p) })
}

// noRollbackEvent lets the pods go back once nothing speaks against it, as after the user has set on-failure to Rollback. No
// deadline and no number of crashes ends the state NoRollback.
func (j *judge) noRollbackEvent() event {
	awaitsCheck := j.stopAndCheckContainers()
	switch {
	case awaitsCheck, j.findNoRollbackReason() != rollbackAllowed:
		return noEvent
	case j.Failure.Waiting:
		return releaseCannotStart
	}
	return rollbackBecameAllowed
}

// hasMigratedLate reports whether a pod that should go back still runs the release, and may have migrated its data by now. It also
// applies if the migrated data should have gone back with the pod, and does not.
func (j *judge) hasMigratedLate() bool {
	keepsMigration := j.findNoRollbackReason().concernsData() && len(j.heldByMigration()) > 0
	return keepsMigration && (j.Release.MissedRestore || slices.ContainsFunc(j.pods(j.isOnTrial), j.needsCheck))
}

// postponedEvent tries the release again after a waiting time. The release stays postponed while a ConfigMap or a Secret that it
// needs is missing, because only an edit can bring that object, and an edit is a new release.
func (j *judge) postponedEvent() event {
	if !j.Desired.Values.Incomplete && j.elapsed(j.Observed.Since, j.waitingTime()) {
		return postponementEnded
	}
	return noEvent
}

// waitingTime returns how long the state Postponed lasts.
func (rs *ReleaseState) waitingTime() time.Duration {
	return backoff.Delay(rs.Release.Waits+1, resumeInitial, resumeMax)
}

// restoredEvent returns what has happened to the good revision since the rollback.
func (j *judge) restoredEvent() event {
	serves, failure := j.observe(j.pods(j.RunsGood))
	// Normally the pods get the release again as soon as the good revision fails. In two cases, they get it only after the good
	// revision has been down for as long as a trial lasts: if another trial is costly, and if the good revision has worked for a
	// long time since the rollback. Neither applies to a release that was refused for room, which has never run and may be the fix.
	needsLongOutage := (j.Release.TrialIsCostly || j.Release.GoodHasServed) && !j.LacksRoom()
	downSince := cmp.Or(j.Observed.StartingSince, j.Observed.BlockedSince)
	if failure != nil && (!needsLongOutage || j.elapsed(downSince, trialPeriod)) {
		return goodRevisionFailed
	}
	if serves && j.elapsed(j.Observed.AvailableSince, trialPeriod) {
		j.Release.GoodHasServed = true
		j.endTrialOfCopies()
	}
	if delay, left := j.retryDelay(); serves && left && j.elapsed(j.Observed.AvailableSince, delay) {
		return goodRevisionServed
	}
	return noEvent
}

// retryDelay returns how long the good revision must serve before the next retry, and whether a retry is left.
func (rs *ReleaseState) retryDelay() (delay time.Duration, left bool) {
	if rs.Copy.MayBeRestored() {
		return 0, false // the restore cancels the retries
	}
	if rs.Release.Retries == 0 {
		return firstRetryDelay, true
	}
	return secondRetryDelay, rs.Release.Retries < maxRetries
}

// runsDesiredValues reports whether the release has changed only Secrets, and a pod that went back is now available. Every start
// gets the current Secrets, so that pod already runs all that the release has changed, and the release works after all.
func (j *judge) runsDesiredValues() bool {
	return slices.Equal(j.Failure.Changed, []apps.Change{{What: apps.UnknownChange}}) &&
		len(j.pods(func(p *Pod) bool { return p.HasDesiredValues && !p.Reached && j.isAvailable(p) })) > 0
}

// observe evaluates the pods that run one revision, and updates the crash counts and the timers. serves means that at least one of
// the pods is available; the revision then does not fail, whatever the other pods do. Otherwise failure says why the revision has
// failed or cannot start. failure is nil while the revision still has time.
func (j *judge) observe(pods []*Pod) (serves bool, failure *Failure) {
	j.countCrashes(pods)
	// The rollout has reached another pod, so the trial period starts again.
	if len(pods) > j.Observed.Pods {
		j.Observed.Pods, j.Observed.AvailableSince = len(pods), pod.Timestamp{}
	}
	found := map[health]bool{}
	failures := map[health]*Failure{}
	for _, p := range pods {
		v, failure := j.healthOf(p)
		found[v], failures[v] = true, cmp.Or(failures[v], failure)
	}
	j.runTimers(found)
	switch {
	case found[available]:
		j.Observed.StartingDependency = ""
		return true, nil
	case found[broken]:
		return false, failures[broken]
	case found[overdue] && !found[ready]: // a ready pod may finish its minReadySeconds
		return false, failures[overdue]
	case found[blocked] && j.elapsed(j.Observed.BlockedSince, maxBlockedTime):
		return false, failures[blocked]
	}
	return false, nil
}

func (j *judge) runTimers(found map[health]bool) {
	timers, serves := &j.Observed, found[available]
	tries := found[starting] || found[ready] || found[broken] || found[overdue]
	j.runTimer(&timers.AvailableSince, serves || !timers.AvailableSince.IsZero())
	j.runTimer(&timers.TriedSince, serves || tries || !timers.TriedSince.IsZero())
	j.runTimer(&timers.StartingSince, tries && !serves)
	j.runTimer(&timers.BlockedSince, found[blocked] && !serves)
}

func (j *judge) runTimer(since *pod.Timestamp, runs bool) {
	if !runs {
		*since = pod.Timestamp{}
	} else if since.IsZero() {
		*since = j.in.Now
	}
}

// elapsed reports whether a period has passed, and otherwise schedules a decision for its end.
func (j *judge) elapsed(since pod.Timestamp, period time.Duration) bool {
	return j.requeue.Elapsed(since, period, j.in.Now)
}
