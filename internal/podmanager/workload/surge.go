package workload

import (
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/podsync/plan"
)

// admissionCheckPeriod is how often a surge pod that has not started is checked again: another pod may have taken its resources.
const admissionCheckPeriod = 5 * time.Second

func (r *replicas) usesSurge() bool { return r.maxUnavailable == 0 && !r.state.InPlace }

func (r *replicas) surgePod() *corev1.Pod {
	p := r.targetFor(r.surge)
	p.Name = r.target.surgeName()
	return p
}

// checkSurge falls back to an update in place if the rollout needs a surge pod that cannot run.
func (r *replicas) checkSurge() {
	// A postponed update may need the resources of the surge pod.
	started := r.updated(r.surge) && !r.surge.Created.IsZero() && !slices.ContainsFunc(r.regular, postponed)
	if !r.usesSurge() || started || !slices.ContainsFunc(r.regular, func(s *replica) bool { return r.outdated(s) && !r.exemptFromBudget(s) }) {
		return
	}
	why := r.in.CannotSurge(r.surgePod(), r.replicas)
	if why == "" {
		r.d.wakeAt(r.in.Now.Add(admissionCheckPeriod))
		return
	}
	r.state.InPlace = true
	r.d.Events = append(r.d.Events, plan.Event{Type: corev1.EventTypeWarning, Reason: "SurgeSkipped", Message: fmt.Sprintf(
		"Updating in place without a surge pod, because %s. The previous revision is restored if the new one is not available within %s",
		why, r.deadline)})
}

// surgeCoversReplica reports whether the surge pod stands in for a regular pod. It is then neither updated nor removed.
func (r *replicas) surgeCoversReplica() bool {
	return r.surge.exists && !r.unverified(r.surge.revision) &&
		slices.ContainsFunc(r.regular, func(s *replica) bool { return !s.available && (!s.servesOldVersion || r.usesSurge()) })
}

// addSurgePod adds the surge pod to the decision for as long as it is needed.
func (r *replicas) addSurgePod() {
	meantToRun := slices.ContainsFunc(r.regular, func(s *replica) bool { return !s.Stopped })
	failing := r.state.Failed || slices.ContainsFunc(r.regular, r.updatedButUnavailable) // a surge pod would only repeat the attempt
	switch {
	case r.surgeCoversReplica():
	case r.usesSurge() && meantToRun && (r.surge.exists || !failing) && slices.ContainsFunc(r.regular, r.outdated):
		r.surge.assign(r.surgePod(), r.target.id)
	default:
		r.surge = &replica{}
		return
	}
	r.d.Pods = append(r.d.Pods, r.surge.Pod)
}
