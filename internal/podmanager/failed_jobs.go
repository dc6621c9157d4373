package podmanager

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// stopFailedJobs terminates the remaining pods of failed Jobs. Kubernetes deletes them, and their logs with them.
func (m *Manager) stopFailedJobs() {
	stops := map[types.NamespacedName]StopPod{}
	for key, e := range m.entries {
		c := e.active
		if c == nil || c.deleting || c.failing || c.ended() {
			continue
		}
		if request, failed := m.jobFailure(c.desired); failed {
			c.failing, c.released = true, false // a suspended pod no longer waits for admission
			stops[key] = StopPod{c.pod.UID, request}
		}
	}
	for _, key := range sortedKeys(stops) {
		m.do(stops[key])
	}
}

// recoverFailedJob returns the record with which a stored pod resumes. The previous agent may have stored the Job's
// failure but not the pod's stop, and the worker would restart the containers before any source is read.
func (m *Manager) recoverFailedJob(in pod.Instance) pod.Record {
	if request, failed := m.jobFailure(in.User); failed && in.Record.Stop == nil {
		return plan.RequestStop(in.Record, in.Pod, request, m.now)
	}
	return in.Record
}

// jobFailure returns how to stop a pod if its Job has failed.
func (m *Manager) jobFailure(p *corev1.Pod) (request pod.StopRequest, failed bool) {
	owner, _ := apps.OwnerOf(p)
	state := m.workloads.states[owner]
	result := state.Failure(p)
	if result == nil {
		return request, false
	}
	// Disrupts fails the pod even if its containers exit with 0 on SIGTERM.
	return pod.StopRequest{Disrupts: true, Reason: result.Reason, Message: result.Message}, true
}
