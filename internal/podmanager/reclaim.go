package podmanager

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/admission"
	"nodelet.dev/nodelet/internal/podmanager/revision"
	"nodelet.dev/nodelet/internal/podmanager/workload"
)

// A release can give the host port or the resources of one workload to another. If it then fails, the restored pod
// preempts the pods that took them. Those return to their own previous revision or, if they have none, wait.

// restoredPods returns the pods that start from a good template because the declared one has failed, in order.
func (w *workloads) restoredPods() (out []*entry) {
	for _, p := range w.order {
		if history := &p.State.Rollout.History; history.Failure == nil || history.IsGood(history.Desired.Template) {
			continue
		}
		for _, key := range sortedKeys(w.pods.byOwner[p.key]) {
			e := w.pods.entries[key]
			if e.desired != nil && w.history(p.key).IsGood(workload.RevisionOf(e.desired)) && w.suspensions.reason(e.desired, nil) == nil {
				out = append(out, e)
			}
		}
	}
	return out
}

// reclaim preempts the pods that keep restored ones from starting.
func (q *queue) reclaim(restoredPods []*entry, now pod.Timestamp) (out []Effect) {
	for _, e := range restoredPods {
		for _, uid := range q.obstacles(e, now) {
			victim, restored := q.pods.instances[uid], "the restored pod "+e.key.String()
			victim.edit(func(s *instanceState) { s.releasesResources, s.displacedBy = true, restored })
			out = append(out, victim.setSuspended(&pod.SuspendRequest{
				Reason: ReasonPreempting, Disrupts: true,
				Message: "Preempted to return a host port or resources to " + restored + "; the pod resumes when both fit",
			})...)
		}
	}
	return out
}

// failureOfDisplaced returns the failure that postpones the revision of a preempted pod, if it can go back.
func (w *workloads) failureOfDisplaced(instance *podInstance) *revision.Failure {
	if owner, _ := apps.OwnerOf(instance.desired); instance.displacedBy == "" || !w.canGoBack(owner, instance) {
		return nil
	}
	failure := revision.NewFailure(instance.key.Name, revision.Container{}, "had to give way to "+instance.displacedBy)
	failure.Waiting = true
	return failure
}

// obstacles returns the pods to preempt for a restored one.
func (q *queue) obstacles(restored *entry, now pod.Timestamp) (uids []types.UID) {
	costs := map[types.UID]int32{}
	for _, other := range q.pods.live() {
		cost, yields := q.costOfYielding(other, restored)
		switch {
		case !yields:
		case restored.needsPortOf(other):
			uids = append(uids, other.pod.UID)
		default:
			costs[other.pod.UID] = cost
		}
	}
	if len(uids) > 0 || len(costs) == 0 || restored.active != nil {
		return uids
	}
	admitted := slices.DeleteFunc(q.pods.admittedPods(), func(p admission.AdmittedPod) bool { return p.Key == restored.key.NamespacedName })
	in, why := q.check(restored.desired, admitted, now)
	if why == nil || !why.mayFitLater {
		return nil
	}
	return admission.VictimsAmong(q.node.forAdmission(in.Pod), admitted, apis.Default(in.Pod), costs)
}

// The costs of preempting a pod, by which victims are chosen.
const (
	costOfNewReplica      int32 = iota // it only has to wait
	costOfChangedWorkload              // it has to go back
	costOfBarePod                      // it may have replaced one that served
)

// costOfYielding reports whether a pod can give way to a restored one, because it is new or has changed since that release began.
func (q *queue) costOfYielding(other *podInstance, restored *entry) (cost int32, yields bool) {
	owner := q.pods.entries[other.key].owner()
	history, release := q.workloads.history(owner), q.workloads.history(restored.owner())
	switch {
	case other.key.Cluster, other.releasesResources, other.deleting, other.pod.Spec.RestartPolicy != corev1.RestartPolicyAlways:
		return 0, false
	case history.Failure != nil, pod.Priority(other.pod) > pod.Priority(q.node.withClasses(restored.desired)):
		return 0, false
	case !pod.FromWorkload(other.pod):
		return costOfBarePod, release.ReleaseIncludes(other.report.Record.Started)
	case release.ReleaseIncludes(q.workloads.addedAt(owner, other)):
		return costOfNewReplica, true
	}
	return costOfChangedWorkload, release.ReleaseIncludes(history.Since) && q.workloads.canGoBack(owner, other)
}

// addedAt returns when a workload's pod was added, as opposed to recreated. It is zero if that was long ago.
func (w *workloads) addedAt(owner apps.Key, instance *podInstance) pod.Timestamp {
	rollout := w.states[owner].Rollout
	if len(rollout.History.Good) == 0 { // a first install that has not been available
		return instance.report.Record.Started
	}
	return rollout.AddedAt(instance.desired)
}

// canGoBack reports whether a workload's pod has a previous revision, and may return to it.
func (w *workloads) canGoBack(owner apps.Key, instance *podInstance) bool {
	plan := w.plans[owner]
	return plan != nil && plan.object.GetAnnotations()[apps.OnFailureAnnotation] != apps.OnFailureHold &&
		w.history(owner).CanGoBack(instance.key.Name)
}

// needsPortOf reports whether the entry's pod has a host port that another pod binds too.
func (e *entry) needsPortOf(other *podInstance) bool {
	own := e.desired
	if e.active != nil && e.active.desired == own {
		own = e.active.pod // with its sidecars
	}
	return other != e.active && slices.ContainsFunc(pod.HostPorts(&own.Spec), func(port pod.HostPort) bool { return binds(other.pod, port) })
}
