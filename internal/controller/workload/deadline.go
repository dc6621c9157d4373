package workload

import (
	"slices"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
)

// trackDeadline starts and stops the progress deadline that the status reports. As in Kubernetes, this deadline also runs while
// the rollout waits for something, such as an image. Missing it therefore does not fail a revision; package revision has its own
// deadline for that.
func (r *reconciler) trackDeadline() {
	rollout := r.rollout
	switch {
	case !r.deadlineApplies():
		rollout.Started = pod.Timestamp{}
	case rollout.Started.IsZero() || rollout.Started.BootID != r.in.Now.BootID:
		// A reboot starts the deadline again, because downtime of the node says nothing about the revision.
		rollout.Started = rollout.Started.AdvanceTo(r.in.Now)
	case rollout.Started.Before(rollout.ReleaseState.Since):
		// A release of the same template, such as the one that brings a missing Secret, gets a whole deadline too.
		rollout.Started = rollout.Started.AdvanceTo(r.in.Now)
	case !rollout.Tried && r.target.id != r.current.id && r.anyRegular(r.updated):
		// The first update of a regular pod also starts the deadline again, because that update may have waited a long time for an
		// image or an object.
		rollout.Started = rollout.Started.AdvanceTo(r.in.Now)
		rollout.Tried = true
	}
}

// deadlineApplies reports whether the rollout has a progress deadline and is expected to make progress.
func (r *reconciler) deadlineApplies() bool {
	if r.deadline == 0 || r.rollout.Complete || r.failed() || r.awaitsHook {
		return false
	}
	if r.rollout.ReleaseState.Copy.IsBusy() {
		return false
	}
	for _, owned := range r.in.OwnedPods {
		if owned.Stopping {
			return false // unlike in Kubernetes, the new version waits for the old version to exit
		}
	}
	return !r.paused && !r.anyRegular(isStopped)
}

// deadlineExceeded reports whether no pod of the target has become available within the progress deadline. If the deadline is
// still in the future, deadlineExceeded schedules a reconcile for that time.
func (r *reconciler) deadlineExceeded() bool {
	lastProgress := r.rollout.Started
	// While the deadline of package revision runs, the status reports a missed deadline as the failure of the revision.
	if lastProgress.IsZero() || r.rollout.ReleaseState.DeadlineRuns() {
		return false
	}
	for _, rep := range r.all() {
		if rep.Unobserved {
			return false // it may have become available while the agent was down
		}
		if availableSince := rep.ReadySince.Add(r.minReady); rep.available && r.updated(rep) && lastProgress.Before(availableSince) {
			lastProgress = availableSince
		}
	}
	deadline := lastProgress.Add(r.deadline)
	if !r.out.reached(deadline, r.in.Now) {
		return false
	}
	// A pod that was ready in time may finish its minReadySeconds.
	return !slices.ContainsFunc(r.all(), func(rep *replica) bool { return r.becomingAvailable(rep) && rep.ReadySince.Before(deadline) })
}

// becomingAvailable reports whether a pod is ready with the target, but not yet for long enough.
func (r *reconciler) becomingAvailable(rep *replica) bool {
	if rep.Postponed || !rep.RunsCurrentSpec {
		return false // if the pod is ready, it is ready with an earlier version
	}
	return r.updatedButUnavailable(rep) && rep.ready()
}

// isStalled returns [Progress.IsStalled]. reason is that of the status.
func (r *reconciler) isStalled(reason string) bool {
	releaseState := &r.rollout.ReleaseState
	isOverdue := reason == apps.ReasonProgressDeadlineExceeded || reason == apps.ReasonUpdating && r.deadline == 0
	if !isOverdue || !r.updating() || r.failed() || releaseState.DeadlineRuns() || releaseState.Copy.IsBusy() {
		return false
	}
	for _, owned := range r.in.OwnedPods {
		if owned.Stopping || owned.Terminating || owned.StoppedByUser || owned.SidecarsUpdating {
			return false
		}
	}
	isUnfinished := r.anyRegular(r.outdated) || r.anyRegular(r.updatedButUnavailable)
	return isUnfinished && !slices.ContainsFunc(r.all(), r.becomingAvailable)
}
