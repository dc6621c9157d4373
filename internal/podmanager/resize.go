package podmanager

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/apis/specdiff"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/admission"
)

// resize holds the desired resources. The allocated ones are in instanceState.Pod, the actuated ones in the worker's
// checkpoint.
type resize struct {
	desired *corev1.Pod // the pod with the requested resources
	since   pod.Timestamp
	pending *pod.PendingResize // nil unless the resize is deferred or infeasible
}

// needsResize reports whether the desired resources differ from the allocated ones.
func (i *Instance) needsResize() bool {
	return !i.Deleting && !pod.SameResources(i.resize.desired, i.Pod)
}

// resizeUpdate returns the effect that gives the worker the allocated resources and the state of the resize.
func (i *Instance) resizeUpdate() UpdateWorker {
	return UpdateWorker{UID: i.Pod.UID, Pod: i.Pod, Resize: true, PendingResize: i.resize.pending}
}

// recoverResize restores the resize request of a stored pod.
func (q *queue) recoverResize(instance *Instance, rec pod.Record) []Effect {
	if pending := rec.PendingResize; pending != nil {
		instance.edit(func(s *instanceState) {
			s.resize.pending = pending
			s.resize.since = pending.Since
		})
	}
	desired, err := q.injector.renderUpdate(instance, instance.Desired, instance.Sidecars)
	if err != nil {
		return []Effect{PodEvent(instance.Pod, corev1.EventTypeWarning, ReasonInjection, "The pod is left unchanged: "+err.Error())}
	}
	if !pod.SameResources(desired, instance.Pod) {
		instance.edit(func(s *instanceState) { s.resize.desired = desired })
	}
	return nil
}

// admitResizes decides all pending resizes. It is cheap enough to run whenever a pod changes or terminates.
func (q *queue) admitResizes() (out []Effect) {
	var requests []admission.Resize
	for _, instance := range q.pods.liveWithPendingWork() {
		if !instance.needsResize() {
			continue
		}
		request := admission.NewResize(instance.Pod, instance.resize.desired, instance.resize.since)
		if instance.holdsResources() {
			requests = append(requests, request)
			continue
		}
		// The pod holds no resources, so it only has to fit on an empty node. It needs admission to resume.
		results := admission.AdmitResizes(admission.AmountsOf(q.node.Allocatable), nil, []admission.Resize{request})
		out = append(out, instance.applyResizeResult(results[0])...)
	}
	if len(requests) == 0 {
		return out
	}
	for _, result := range admission.AdmitResizes(admission.AmountsOf(q.node.Allocatable), q.pods.admittedPods(), requests) {
		out = append(out, q.pods.Instances[result.UID].applyResizeResult(result)...)
	}
	return out
}

// applyResizeResult applies the decision on a resize. A repeated refusal has no effects.
func (i *Instance) applyResizeResult(result admission.ResizeResult) (out []Effect) {
	if result.Reason == "" {
		i.edit(func(s *instanceState) {
			s.Pod = s.resize.desired
			s.equivalents = nil
			s.resize.pending = nil
		})
		return []Effect{Save{i.checkpoint()}, i.resizeUpdate(), i.statusUpdate()}
	}
	old := i.resize.pending
	pending := &pod.PendingResize{Reason: result.Reason, Message: result.Message, Since: i.resize.since, Generation: i.Desired.Generation}
	switch {
	case old == nil || old.Reason != pending.Reason:
		message := result.Message + "; the pod keeps its current resources"
		out = append(out, PodEvent(i.Pod, corev1.EventTypeWarning, "Resize"+result.Reason, message))
	case old.Message == pending.Message && old.Generation == pending.Generation:
		return nil
	}
	i.edit(func(s *instanceState) { s.resize.pending = pending })
	return append(out, i.resizeUpdate(), i.statusUpdate())
}

// withAllocatedResources returns an adopted pod with the resources that its containers were created with, where it requests
// more now. The difference is a resize, which may not fit.
func withAllocatedResources(p *corev1.Pod, o pod.Observation) *corev1.Pod {
	out := p.DeepCopy()
	for c := range pod.Containers(&out.Spec) {
		observed, _ := o.Latest(c.Name)
		original, known := pod.DecodeResources(observed.Made) // the resources at creation
		want := pod.ResourcesOf(&c.Resources)
		requestsMore := want.CPURequest > original.CPURequest || want.MemoryRequest > original.MemoryRequest
		if !known || !requestsMore {
			continue
		}
		restore := func(list corev1.ResourceList, milliCPU, memory int64) {
			if !list.Cpu().IsZero() {
				list[corev1.ResourceCPU] = *resource.NewMilliQuantity(milliCPU, resource.DecimalSI)
			}
			if !list.Memory().IsZero() {
				list[corev1.ResourceMemory] = *resource.NewQuantity(memory, resource.BinarySI)
			}
		}
		restore(c.Resources.Requests, original.CPURequest, original.MemoryRequest)
		restore(c.Resources.Limits, original.CPULimit, original.MemoryLimit)
	}
	if specdiff.ValidateUpdate(out, p) != nil {
		return p // no resize changes the QoS class
	}
	return out
}
