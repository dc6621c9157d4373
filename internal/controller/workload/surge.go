package workload

import (
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/controller/revision"
)

// admissionCheckPeriod is how often the reconciler checks again that a surge pod which has not started yet can still run. Another
// pod may have taken the resources in the meantime.
const admissionCheckPeriod = 5 * time.Second

// usesSurge reports whether updates wait for a surge pod.
func (r *reconciler) usesSurge() bool { return r.maxUnavailable == 0 && !r.rollout.InPlace }

func (r *reconciler) surgePod() *corev1.Pod {
	p := r.targetFor(r.surge)
	p.Name = r.target.surgeName()
	return p
}

// checkSurge falls back to an update in place if the rollout needs a surge pod that cannot run.
func (r *reconciler) checkSurge() {
	if !r.usesSurge() {
		return
	}
	surgeStarted := r.updated(r.surge) && !r.surge.Created.IsZero()
	if surgeStarted && !r.anyRegular(isPostponed) { // a postponed update may need the resources of the surge pod
		return
	}
	needsSurge := func(rep *replica) bool { return r.outdated(rep) && !r.exemptFromBudget(rep) }
	if !r.anyRegular(needsSurge) {
		return
	}
	why := r.in.CannotSurge(r.surgePod(), r.replicas)
	if why == "" && !surgeStarted && r.cannotTellStart() {
		why = "neither a readiness probe nor the port of a Service shows when the program has started"
	}
	if why == "" {
		r.out.wakeAt(r.in.Now.Add(admissionCheckPeriod))
		return
	}
	r.rollout.InPlace = true
	r.out.recordEvent(corev1.EventTypeWarning, "SurgeSkipped", "Updating in place without a surge pod, because "+why)
}

// addSurgePod adds the surge pod to the decision for as long as it is needed.
func (r *reconciler) addSurgePod() {
	switch {
	case r.surgeCoversReplica():
		// The surge pod serves in place of a regular pod, so it must be neither updated nor removed.
	case r.needsGoodRevision() && r.surge.exists && r.choose(r.surge.Pod.Name, revision.Reached) == revision.UseDesired:
		// The surge pod has failed and must not be rolled back. It stays so that the user can inspect it.
	case r.rolloutNeedsSurge():
		r.surge.assign(r.surgePod(), r.target.id)
	default:
		r.surge = &replica{}
		return
	}
	r.out.Pods = append(r.out.Pods, r.surge.Pod)
}

// surgeCoversReplica reports whether the surge pod has a verified revision and is needed in place of an unavailable regular pod.
func (r *reconciler) surgeCoversReplica() bool {
	if !r.surge.exists || !r.verified(r.surge.revision) {
		return false
	}
	if r.surge.StoppedByUser && !r.updated(r.surge) {
		return false // it serves nothing, and must not start with its old version
	}
	return r.anyRegular(func(rep *replica) bool {
		if rep.servesOldVersion && !r.usesSurge() {
			return false // the surge pod has to yield its resources to this postponed update
		}
		return !rep.available
	})
}

// rolloutNeedsSurge reports whether a surge pod should run the target.
func (r *reconciler) rolloutNeedsSurge() bool {
	if !r.usesSurge() || !r.anyRegular(r.outdated) {
		return false
	}
	if r.allRegular(isStopped) {
		return false // a stopped workload runs nothing
	}
	// If the target is already failing, a new surge pod would only repeat the attempt.
	return r.surge.exists || (!r.anyRegular(r.updatedButUnavailable) && !r.awaitsFirstReading())
}
