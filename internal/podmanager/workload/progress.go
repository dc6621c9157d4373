package workload

import (
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
)

// Progress is the published state of a workload.
type Progress struct {
	Key    apps.Key
	Source string
	Object apps.Object
	// Status and State are the result of the last reconcile.
	Status    apps.Status
	State     State
	OwnedPods map[string]OwnedPod
}

// Replicas returns the counts of the Kubernetes API. They include the surge pod and omit terminating pods. Unlike in
// Status, a ready pod is updated only once it runs the desired revision: during an in-place update the old container
// is still ready, and kubectl would consider the rollout complete.
//
// It hashes every pod, so it is left to readers and not called on the sync loop.
func (p *Progress) Replicas() (s appsv1.DeploymentStatus) {
	for _, m := range p.OwnedPods {
		if m.Terminating {
			continue
		}
		s.Replicas++
		if desired := p.State.Rollout.Declared; (m.RunsCurrentSpec || !m.ready()) && desired != "" && RevisionOf(m.Pod) == desired {
			s.UpdatedReplicas++
		}
		if m.ready() {
			s.ReadyReplicas++
		}
	}
	s.AvailableReplicas = min(int32(p.Status.Available), s.ReadyReplicas)
	return s
}

// MinAvailable returns how many pods a Deployment needs for its Available condition.
func MinAvailable(o *appsv1.Deployment) int {
	s := deploymentStrategy(o)
	if s.recreate {
		return s.replicas
	}
	return s.replicas - s.maxUnavailable
}

// RunStatus returns the status of one Job of a CronJob, and how many of its pods are ready.
func RunStatus(o *batchv1.Job, run Run, ownedPods map[string]OwnedPod) (s apps.Status, ready int32) {
	j := newJob(&Input{OwnedPods: ownedPods}, nil, o, run)
	for _, m := range j.active {
		if m.ready() {
			ready++
		}
	}
	return j.status(), ready
}
