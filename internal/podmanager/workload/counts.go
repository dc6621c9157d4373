package workload

import (
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
)

// Counts are the numbers in the status of a Kubernetes workload. They include the surge pod and omit terminating pods.
type Counts struct{ Pods, Updated, Ready, Available int32 }

// Count differs from [apps.Status] in that a ready pod is updated only once it runs the declared revision. During an
// update in place, the old container is still ready, and kubectl would take the rollout for complete.
func Count(s apps.Status, state State, members map[string]Member) Counts {
	var n Counts
	for _, m := range members {
		if m.Leaving {
			continue
		}
		n.Pods++
		if (m.Settled || !m.ready()) && state.Rollout.Declared != "" && RevisionOf(m.Pod) == state.Rollout.Declared {
			n.Updated++
		}
		if m.ready() {
			n.Ready++
		}
	}
	n.Available = min(int32(s.Available), n.Ready)
	return n
}

// MinAvailable returns how many pods a Deployment needs for its Available condition.
func MinAvailable(o *appsv1.Deployment) int {
	s := deployment(o)
	if s.recreate {
		return s.replicas
	}
	return s.replicas - s.maxUnavailable
}

// RunStatus returns the status of one Job of a CronJob, and how many of its pods are ready.
func RunStatus(o *batchv1.Job, run Run, members map[string]Member) (s apps.Status, ready int32) {
	j := newJob(&Input{Members: members}, nil, o, run)
	for _, m := range j.active {
		if m.ready() {
			ready++
		}
	}
	return j.status(), ready
}
