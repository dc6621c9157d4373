package podmanager

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/pod"
)

// clusterWait delays the start of stored cluster pods after a boot. While the node was off, the cluster may have replaced them on
// another node. The wait is limited, so that a node without its API server still runs its pods. A StatefulSet promises that only one
// pod has an identity, so its pods wait without a limit.
type clusterWait struct {
	until pod.Timestamp // zero once the limited wait has expired
	pods  sets.Set[types.UID]
}

// selectPods chooses the stored pods that wait. A pod with a sandbox from this boot does not, because only the agent has restarted.
func (w *clusterWait) selectPods(stored map[types.UID]pod.Instance, listing map[types.UID]pod.Observation) {
	w.pods = sets.New[types.UID]()
	for uid, in := range stored {
		startedInThisBoot := slices.ContainsFunc(listing[uid].Sandboxes, func(s pod.Sandbox) bool { return !s.EarlierBoot })
		if canMoveToOtherNode(in.Pod) && !startedInThisBoot {
			w.pods.Insert(uid)
		}
	}
}

// canMoveToOtherNode is false for local pods and DaemonSet pods. The node may also need those to reach the API server.
func canMoveToOtherNode(p *corev1.Pod) bool {
	owner := metav1.GetControllerOfNoCopy(p)
	return pod.FromCluster(p) && (owner == nil || owner.Kind != "DaemonSet")
}

// delays reports whether a stored pod must keep waiting.
func (w *clusterWait) delays(p *corev1.Pod, from *Sources) bool {
	if !w.pods.Has(p.UID) || w.until.IsZero() && !pod.FromClusterStatefulSet(p) {
		return false
	}
	// The set lacks a listed pod until its references are resolved.
	latest, _ := from.Latest(pod.ClusterSource)
	return !slices.ContainsFunc(latest.Pods, func(listed *corev1.Pod) bool { return listed.UID == p.UID })
}

// expire ends the limited wait if its deadline is reached, and reports whether it did.
func (w *clusterWait) expire(now pod.Timestamp) bool {
	if !w.until.Reached(now) {
		return false
	}
	w.until = pod.Timestamp{}
	return true
}
