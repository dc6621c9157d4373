package activity

import (
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// CountResize counts the requested resource changes, per container and at pod level.
func (t *Tracker) CountResize(before, after *corev1.Pod) {
	if before.Spec.Resources != nil && after.Spec.Resources != nil {
		t.countRequested(pod.ResourcesOf(before.Spec.Resources), pod.ResourcesOf(after.Spec.Resources))
	}
	for c := range pod.Containers(&after.Spec) {
		if old, _ := pod.Find(&before.Spec, c.Name); old != nil {
			t.countRequested(pod.ResourcesOf(&old.Resources), pod.ResourcesOf(&c.Resources))
		}
	}
}

func (t *Tracker) countRequested(before, after pod.Resources) {
	m := t.metrics
	m.ResizeRequested("cpu", "requests", before.CPURequest, after.CPURequest)
	m.ResizeRequested("cpu", "limits", before.CPULimit, after.CPULimit)
	m.ResizeRequested("memory", "requests", before.MemoryRequest, after.MemoryRequest)
	m.ResizeRequested("memory", "limits", before.MemoryLimit, after.MemoryLimit)
}
