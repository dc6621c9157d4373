package workload

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
)

// trackFailure records that the declared revision has failed. The failure outlasts the pod that showed it, and ends only
// when a pod becomes available with the revision.
func (r *reconciler) trackFailure() {
	// Failing protects the pods of the current revision. A first rollout has none, and Recreate keeps none.
	if !r.onTrial(r.declared.id) || r.recreate {
		r.rollout.Failed = false
		return
	}
	for _, owned := range r.in.OwnedPods { // includes the pods that a scale-down is about to remove
		if owned.CrashLoops && RevisionOf(owned.Pod) == r.declared.id {
			r.rollout.Failed = true
		}
	}
	// A revision that no pod runs, as while its image is missing, has not been tested and does not fail.
	runsDeclared := func(rep *replica) bool { return rep.revision == r.declared.id && rep.RunsCurrentSpec }
	if slices.ContainsFunc(r.all(), runsDeclared) && r.deadlineExceeded() {
		r.rollout.Failed = true
	}
}

// trackDeadline starts and stops the progress deadline, and rolls back when it is missed.
func (r *reconciler) trackDeadline() {
	rollout := r.rollout
	switch {
	case !r.deadlineApplies():
		rollout.Started = pod.Timestamp{}
	case rollout.Started.IsZero() || rollout.Started.BootID != r.in.Now.BootID:
		// A reboot starts the deadline again, because downtime of the node says nothing about the revision.
		rollout.Started = rollout.Started.AdvanceTo(r.in.Now)
	case !rollout.Tried && r.target.id != r.current.id && r.anyRegular(r.updated):
		// So does the first update of a regular pod, which may have waited long for an image or an object.
		rollout.Started = rollout.Started.AdvanceTo(r.in.Now)
		rollout.Tried = true
	case r.forbidsDowntime() && r.deadlineExceeded():
		r.rollBack()
	}
}

// deadlineApplies reports whether the rollout has a progress deadline and is expected to make progress.
func (r *reconciler) deadlineApplies() bool {
	if r.deadline == 0 || r.rollout.Complete {
		return false
	}
	return !r.paused && !r.anyRegular(isStopped)
}

// forbidsDowntime reports whether the strategy allows no unavailable pod. A pod can be down nevertheless: this rollout,
// or an earlier one, may have run without a surge pod.
func (r *reconciler) forbidsDowntime() bool { return r.rollout.InPlace || r.maxUnavailable == 0 }

// deadlineExceeded reports whether no pod of the target has become available within the progress deadline. If the
// deadline lies ahead, it schedules a reconcile for it.
func (r *reconciler) deadlineExceeded() bool {
	lastProgress := r.rollout.Started
	if lastProgress.IsZero() {
		return false
	}
	for _, rep := range r.all() {
		if rep.Unobserved {
			return false // it may have become available while the agent was down
		}
		if rep.available && r.updated(rep) && lastProgress.Before(rep.ReadySince) {
			lastProgress = rep.ReadySince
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
		return false // its readiness is that of an earlier version
	}
	return r.updatedButUnavailable(rep) && rep.ready()
}

// rollBack makes the current revision the target again, if that can bring a pod back.
func (r *reconciler) rollBack() {
	failed := slices.IndexFunc(r.regular, func(rep *replica) bool { return !r.verified(rep.revision) })
	if failed < 0 {
		return // at most the surge pod fails, which takes nothing down
	}
	if r.target.hash == r.current.hash {
		return // same template: a restart or a changed ConfigMap cannot be undone
	}
	if !r.onTrial(r.target.id) {
		return // the target has worked in some pod, or the current revision never has
	}
	r.rollout.FailedPod = r.regular[failed].Pod.Name
	r.target = r.current
	r.out.recordEvent(corev1.EventTypeWarning, apps.ReasonRolledBack, r.rollout.rollbackMessage())
}

func (r *Rollout) rollbackMessage() string {
	return fmt.Sprintf("%s did not become available by the progress deadline; the previous revision runs until the template changes",
		r.FailedPod)
}
