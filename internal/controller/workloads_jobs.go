package controller

import (
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
)

// stopFailedJobs stops the remaining pods of the failed Jobs among the given workloads. Kubernetes would delete these pods, and
// their logs with them. nodelet only stops the pods, so that the logs stay readable.
func (w *workloads) stopFailedJobs(among []apps.Key) {
	for _, owner := range among {
		for _, instance := range w.podsOf(owner) {
			if request, failed := w.JobFailure(instance.Desired); failed {
				w.manager.Fail(instance, request)
			}
		}
	}
}

// JobFailure returns how to stop a pod if its Job has failed.
func (w *workloads) JobFailure(p *corev1.Pod) (request pod.StopRequest, failed bool) {
	owner, _ := apps.OwnerOf(p)
	state := w.states[owner]
	result := state.Failure(p)
	if result == nil {
		return request, false
	}
	// Disrupts fails the pod even if its containers exit with 0 on SIGTERM.
	return pod.StopRequest{Disrupts: true, Reason: result.Reason, Message: result.Message}, true
}
