package status

import (
	"fmt"
	"maps"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	helpers "k8s.io/component-helpers/resource"

	"nodelet.dev/nodelet/internal/pod"
)

// reasonResizeError is the waiting reason of a failed resize. The pod keeps running, so it is not used as
// status.reason.
const reasonResizeError = "ResizeError"

// resizeConditions returns PodResizePending and PodResizeInProgress. A pod has both if a new resize is pending before
// the previous one has completed.
func (g *generator) resizeConditions() []corev1.PodCondition {
	var list []corev1.PodCondition
	if p := g.Record.PendingResize; p != nil {
		list = append(list, corev1.PodCondition{
			Type: corev1.PodResizePending, Status: corev1.ConditionTrue, Reason: p.Reason, Message: p.Message,
		})
	}
	if g.Record.Resizing != nil {
		c := corev1.PodCondition{Type: corev1.PodResizeInProgress, Status: corev1.ConditionTrue}
		if message := g.resizeFailure(); message != "" {
			c.Reason, c.Message = corev1.PodReasonError, message
		}
		list = append(list, c)
	}
	return list
}

// resizeFailure returns the error message of the last resize attempt, or "".
func (g *generator) resizeFailure() string {
	if f := g.Record.Sandbox.ResizeFailure; f != nil {
		return f.Message
	}
	for c := range pod.Containers(&g.Pod.Spec) {
		cr := g.Record.Container(c.Name)
		for _, f := range []*pod.Failure{cr.MemoryFailure, cr.CPUFailure} {
			if f != nil {
				return f.Message
			}
		}
	}
	return ""
}

// pendingResizeMessage explains why a pod does not have its desired resources, or returns "".
func (g *generator) pendingResizeMessage() string {
	if w := g.waits[""]; w.Reason == reasonResizeError {
		return "the resize failed and will be retried: " + w.Message
	}
	if p := g.Record.PendingResize; p != nil {
		return fmt.Sprintf("the resize is %s: %s", map[string]string{
			pod.ResizeDeferred: "deferred", pod.ResizeInfeasible: "infeasible",
		}[p.Reason], p.Message)
	}
	return ""
}

// setContainerResources reports the spec's requests as allocated, and the last applied resources as actual. If those
// are unknown, it uses the runtime's values.
func (g *generator) setContainerResources(s *corev1.ContainerStatus, inst pod.Container) {
	spec, _ := pod.Find(&g.Pod.Spec, s.Name)
	if spec == nil {
		s.Resources = inst.Resources
		return
	}
	if len(spec.Resources.Requests) > 0 {
		s.AllocatedResources = spec.Resources.Requests
	}
	applied, _ := pod.LastResources(g.Record.Container(s.Name), inst)
	if applied.Unknown {
		s.Resources = inst.Resources
		return
	}
	actual := applied.Resources
	if actual == pod.ResourcesOfContainer(&g.Pod.Spec, spec) {
		actual = pod.ResourcesOf(&spec.Resources) // omit inherited pod-level limits
	}
	out := corev1.ResourceRequirements{
		Requests: withCPUAndMemory(spec.Resources.Requests, actual.CPURequest, actual.MemoryRequest),
		Limits:   withCPUAndMemory(spec.Resources.Limits, actual.CPULimit, actual.MemoryLimit),
	}
	if len(out.Requests)+len(out.Limits) > 0 || pod.FromCluster(g.Pod) { // API clients expect it even if empty
		s.Resources = &out
	}
}

// setPodResources sets the allocated and actual pod-level resources.
func (g *generator) setPodResources(s *corev1.PodStatus) {
	spec := g.Pod.Spec.Resources
	if spec == nil {
		if pod.FromCluster(g.Pod) { // API clients expect the containers' total
			o := helpers.PodResourcesOptions{}
			s.AllocatedResources = helpers.PodRequests(g.Pod, o)
			s.Resources = &corev1.ResourceRequirements{Requests: s.AllocatedResources, Limits: helpers.PodLimits(g.Pod, o)}
		}
		return
	}
	s.AllocatedResources = spec.Requests
	applied := g.Record.Sandbox.Applied
	if applied != nil && (!g.hasSandbox || applied.ID != g.sandbox.ID) {
		applied = nil // it belongs to an older sandbox
	}
	actual, known := pod.DecodeResources(g.sandbox.Made)
	if applied != nil {
		actual, known = applied.Resources, !applied.Unknown
	}
	if !g.hasSandbox || !known {
		return
	}
	s.Resources = &corev1.ResourceRequirements{
		Requests: withCPUAndMemory(spec.Requests, actual.CPURequest, actual.MemoryRequest),
		Limits:   withCPUAndMemory(spec.Limits, actual.CPULimit, actual.MemoryLimit),
	}
}

// withCPUAndMemory returns a copy of list with the given amounts. Unchanged quantities keep their notation.
func withCPUAndMemory(list corev1.ResourceList, milliCPU, memory int64) corev1.ResourceList {
	out := corev1.ResourceList{}
	maps.Copy(out, list)
	set := func(name corev1.ResourceName, same bool, n int64, q *resource.Quantity) {
		switch {
		case n == 0 && !same:
			delete(out, name)
		case !same:
			out[name] = *q
		}
	}
	set(corev1.ResourceCPU, out.Cpu().MilliValue() == milliCPU, milliCPU, resource.NewMilliQuantity(milliCPU, resource.DecimalSI))
	set(corev1.ResourceMemory, out.Memory().Value() == memory, memory, resource.NewQuantity(memory, resource.BinarySI))
	if len(out) == 0 {
		return nil
	}
	return out
}
