package podmanager

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/apis/specdiff"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/admission"
)

// resize holds the desired resources. The allocated ones are in instance.pod, the actuated ones in the worker's
// checkpoint.
type resize struct {
	desired *corev1.Pod // the pod with the requested resources
	since   pod.Timestamp
	pending *pod.PendingResize // nil unless the resize is deferred or infeasible
}

// needsResize reports whether the desired resources differ from the allocated ones.
func (c *podInstance) needsResize() bool {
	return !c.deleting && !pod.SameResources(c.resize.desired, c.pod)
}

// resizeUpdate returns the effect that gives the worker the allocated resources and the state of the resize.
func (c *podInstance) resizeUpdate() UpdateWorker {
	return UpdateWorker{UID: c.pod.UID, Pod: c.pod, Resize: true, PendingResize: c.resize.pending}
}

// recoverResize restores the resize request of a stored pod.
func (q *queue) recoverResize(c *podInstance, rec pod.Record) []Effect {
	if p := rec.PendingResize; p != nil {
		c.resize.pending, c.resize.since = p, p.Since
	}
	desired, err := q.sidecars.renderUpdate(c, c.desired, c.sidecars)
	if err != nil {
		return []Effect{podEvent(c.pod, corev1.EventTypeWarning, reasonInjection, "The pod is left unchanged: "+err.Error())}
	}
	if !pod.SameResources(desired, c.pod) {
		c.resize.desired = desired
	}
	return nil
}

// admitResizes decides all pending resizes. It is cheap enough to run whenever a pod changes or terminates.
func (q *queue) admitResizes() (out []Effect) {
	var requests []admission.Resize
	for _, c := range q.pods.liveWithPendingWork() {
		if !c.needsResize() {
			continue
		}
		request := admission.NewResize(c.pod, c.resize.desired, c.resize.since)
		if c.holdsResources() {
			requests = append(requests, request)
			continue
		}
		// The pod holds no resources, and needs admission to resume.
		results := admission.AdmitResizes(admission.AmountsOf(q.node.Allocatable), nil, []admission.Resize{request})
		out = append(out, q.applyResizeResult(results[0])...)
	}
	if len(requests) == 0 {
		return out
	}
	for _, v := range admission.AdmitResizes(admission.AmountsOf(q.node.Allocatable), q.pods.admittedPods(), requests) {
		out = append(out, q.applyResizeResult(v)...)
	}
	return out
}

// applyResizeResult applies the decision on a resize.
func (q *queue) applyResizeResult(v admission.ResizeResult) (out []Effect) {
	c := q.pods.instances[v.UID]
	old := c.resize.pending
	switch {
	case v.Reason == "":
		c.pod, c.resize.pending = c.resize.desired, nil
		q.pods.reindex(c.key)
		return []Effect{Save{c.checkpoint()}, c.resizeUpdate(), c.statusUpdate()}
	case old != nil && old.Reason == v.Reason && old.Message == v.Message && old.Generation == c.desired.Generation:
		return nil
	case old == nil || old.Reason != v.Reason:
		out = append(out, podEvent(c.pod, corev1.EventTypeWarning, "Resize"+v.Reason, v.Message+"; the pod keeps its current resources"))
	}
	c.resize.pending = &pod.PendingResize{Reason: v.Reason, Message: v.Message, Since: c.resize.since, Generation: c.desired.Generation}
	return append(out, c.resizeUpdate(), c.statusUpdate())
}

// withAllocatedResources returns an adopted pod with the resources that its containers were created with, where it requests
// more now. The difference is a resize, which may not fit.
func withAllocatedResources(p *corev1.Pod, o pod.Observation) *corev1.Pod {
	out := p.DeepCopy()
	for c := range pod.Containers(&out.Spec) {
		observed, _ := o.Latest(c.Name)
		original, known := pod.DecodeResources(observed.Made) // the resources at creation
		want := pod.ResourcesOf(&c.Resources)
		if !known || want.CPURequest <= original.CPURequest && want.MemoryRequest <= original.MemoryRequest {
			continue
		}
		set := func(list corev1.ResourceList, milliCPU, memory int64) {
			if !list.Cpu().IsZero() {
				list[corev1.ResourceCPU] = *resource.NewMilliQuantity(milliCPU, resource.DecimalSI)
			}
			if !list.Memory().IsZero() {
				list[corev1.ResourceMemory] = *resource.NewQuantity(memory, resource.BinarySI)
			}
		}
		set(c.Resources.Requests, original.CPURequest, original.MemoryRequest)
		set(c.Resources.Limits, original.CPULimit, original.MemoryLimit)
	}
	if specdiff.ValidateUpdate(out, p) != nil {
		return p // no resize changes the QoS class
	}
	return out
}
