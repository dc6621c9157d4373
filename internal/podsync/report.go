package podsync

import (
	"cmp"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// Report is the state of a pod as its worker published it. It is immutable.
type Report struct {
	Pod    *corev1.Pod
	Status *corev1.PodStatus
	Phase  pod.Phase
	Waits  []pod.Wait
	// Deletion is the request to delete the pod, or nil.
	Deletion *pod.Stop
	// Plan, Record and Observed are the worker's latest actions, stored state and runtime status.
	Plan     plan.Plan
	Record   pod.Record
	Observed pod.Observation
	// InspectedAt is when the worker began the last successful inspection that Status reflects, or zero.
	InspectedAt pod.Timestamp
}

// ReportFromCheckpoint returns the report of a pod that has not been inspected yet.
func ReportFromCheckpoint(p *corev1.Pod, rec pod.Record) Report {
	status := cmp.Or(rec.Status, &corev1.PodStatus{Phase: corev1.PodPending})
	return Report{Pod: p, Status: status, Phase: rec.Phase, Deletion: rec.Deletion(), Record: rec}
}
