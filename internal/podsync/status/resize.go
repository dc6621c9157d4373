package status

import (
	"fmt"
	"maps"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	helpers "k8s.io/component-helpers/resource"

	"nodelet.dev/nodelet/internal/pod"
)

// reasonResizeError is the reason of a wait for a resize that does not work. The
// pod runs on, so it is no reason in its status.
const reasonResizeError = "ResizeError"

// resizeConditions are those of a resize that waits for room, and of one that is
// being carried out. A pod can have both: an older resize may not
// be done when a newer one is asked for.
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

// resizeFailure says why a resize is not carried out, as of the last try.
func (g *generator) resizeFailure() string {
	if f := g.Record.Sandbox.ResizeFailure; f != nil {
		return f.Message
	}
	for _, list := range [][]corev1.Container{g.Pod.Spec.InitContainers, g.Pod.Spec.Containers} {
		for i := range list {
			cr := g.Record.Container(list[i].Name)
			for _, f := range []*pod.Failure{cr.MemoryFailure, cr.CPUFailure} {
				if f != nil {
					return f.Message
				}
			}
		}
	}
	return ""
}

// pendingResize says in one line that a pod runs on with other sizes than its
// author wants.
func (g *generator) pendingResize() string {
	if w := g.waits[""]; w.Reason == reasonResizeError {
		return "the resize does not work yet: " + w.Message
	}
	if p := g.Record.PendingResize; p != nil {
		return fmt.Sprintf("the resize is %s: %s", map[string]string{
			pod.ResizeDeferred: "deferred", pod.ResizeInfeasible: "infeasible",
		}[p.Reason], p.Message)
	}
	return ""
}

// resources fills in what an instance has: what it was given and, where
// the runtime reports something that cannot come from that, what the runtime
// says. What it was granted is what its spec says.
func (g *generator) resources(s *corev1.ContainerStatus, inst pod.Container) {
	spec, _ := pod.Find(&g.Pod.Spec, s.Name)
	if spec == nil {
		s.Resources = inst.Resources
		return
	}
	if len(spec.Resources.Requests) > 0 {
		s.AllocatedResources = spec.Resources.Requests
	}
	sizes, known := actual(g.Record.Container(s.Name), inst)
	if !known {
		s.Resources = inst.Resources
		return
	}
	if own := pod.ResourcesOf(&spec.Resources); sizes == pod.ResourcesOfContainer(&g.Pod.Spec, spec) {
		sizes = own // without the limits of the pod as a whole
	}
	out := corev1.ResourceRequirements{
		Requests: withSizes(spec.Resources.Requests, sizes.CPURequest, sizes.MemoryRequest),
		Limits:   withSizes(spec.Resources.Limits, sizes.CPULimit, sizes.MemoryLimit),
	}
	if len(out.Requests)+len(out.Limits) > 0 || pod.FromCluster(g.Pod) { // whose clients go by it
		s.Resources = &out
	}
}

// podResources fills in what a pod with resources of its own was granted, and what
// it has as a whole.
func (g *generator) podResources(s *corev1.PodStatus) {
	spec := g.Pod.Spec.Resources
	if spec == nil {
		if pod.FromCluster(g.Pod) { // whose clients go by the sum of its containers
			o := helpers.PodResourcesOptions{}
			s.AllocatedResources = helpers.PodRequests(g.Pod, o)
			s.Resources = &corev1.ResourceRequirements{Requests: s.AllocatedResources, Limits: helpers.PodLimits(g.Pod, o)}
		}
		return
	}
	s.AllocatedResources = spec.Requests
	given := g.Record.Sandbox.Applied
	if given != nil && (!g.hasSandbox || given.ID != g.active.ID) {
		given = nil // that was another sandbox
	}
	sizes, known := pod.DecodeResources(g.active.Made)
	if given != nil {
		sizes, known = given.Resources, !given.Unknown
	}
	if !g.hasSandbox || !known {
		return
	}
	s.Resources = &corev1.ResourceRequirements{
		Requests: withSizes(spec.Requests, sizes.CPURequest, sizes.MemoryRequest),
		Limits:   withSizes(spec.Limits, sizes.CPULimit, sizes.MemoryLimit),
	}
}

// actual returns the sizes that an instance is known to have had last.
func actual(cr pod.ContainerRecord, inst pod.Container) (sizes pod.Resources, known bool) {
	sizes, known = pod.DecodeResources(inst.Made)
	if g := cr.Applied; g != nil && g.ID == inst.ID {
		sizes, known = g.Resources, !g.Unknown
	}
	return sizes, known
}

// withSizes returns a list with other amounts of cpu and memory; one that is in
// the list already keeps the notation of its author when it is the same.
func withSizes(list corev1.ResourceList, milliCPU, memory int64) corev1.ResourceList {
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
