package pod

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	resourcehelper "k8s.io/component-helpers/resource"
	"k8s.io/utils/ptr"
)

// Resources are the resizable resources of a container or pod: CPU in millicores and memory in bytes. Zero means unset.
// Unlike quantities, they can be compared with ==.
type Resources struct {
	CPURequest    int64 `json:"cpuRequest,omitempty"`
	CPULimit      int64 `json:"cpuLimit,omitempty"`
	MemoryRequest int64 `json:"memoryRequest,omitempty"`
	MemoryLimit   int64 `json:"memoryLimit,omitempty"`
}

// ResourcesOf converts requests and limits. A missing request defaults to the limit.
func ResourcesOf(r *corev1.ResourceRequirements) Resources { return resourcesOf(r.Requests, r.Limits) }

// ResourcesOfContainer returns the effective resources of a container. A missing limit defaults to the pod-level limit.
func ResourcesOfContainer(spec *corev1.PodSpec, c *corev1.Container) Resources {
	out := ResourcesOf(&c.Resources)
	if spec.Resources == nil {
		return out
	}
	podLevel := ResourcesOf(spec.Resources)
	out.CPULimit = cmp.Or(out.CPULimit, podLevel.CPULimit)
	out.MemoryLimit = cmp.Or(out.MemoryLimit, podLevel.MemoryLimit)
	return out
}

func resourcesOf(requests, limits corev1.ResourceList) Resources {
	request := func(name corev1.ResourceName) resource.Quantity {
		if q, ok := requests[name]; ok {
			return q
		}
		return limits[name]
	}
	cpu, memory := request(corev1.ResourceCPU), request(corev1.ResourceMemory)
	return Resources{
		CPURequest: cpu.MilliValue(), CPULimit: limits.Cpu().MilliValue(),
		MemoryRequest: memory.Value(), MemoryLimit: limits.Memory().Value(),
	}
}

// ResourcesOfPod returns the total resources of a pod, without overhead. The pod has a limit only if one is set at the
// pod level or on every container.
func ResourcesOfPod(p *corev1.Pod) Resources {
	options := resourcehelper.PodResourcesOptions{ExcludeOverhead: true}
	limits := resourcehelper.PodLimits(p, options)
	for _, name := range []corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory} {
		if !hasPodLimit(p, name) {
			delete(limits, name)
		}
	}
	return resourcesOf(resourcehelper.PodRequests(p, options), limits)
}

func hasPodLimit(p *corev1.Pod, name corev1.ResourceName) bool {
	if p.Spec.Resources != nil {
		if _, ok := p.Spec.Resources.Limits[name]; ok {
			return true
		}
	}
	for c := range Containers(&p.Spec) {
		if _, ok := c.Resources.Limits[name]; !ok {
			return false
		}
	}
	return true
}

// With returns r with one resource taken from other: cpu or memory, or both of
// them when the name is empty.
func (r Resources) With(name corev1.ResourceName, other Resources) Resources {
	if name != corev1.ResourceMemory {
		r.CPURequest, r.CPULimit = other.CPURequest, other.CPULimit
	}
	if name != corev1.ResourceCPU {
		r.MemoryRequest, r.MemoryLimit = other.MemoryRequest, other.MemoryLimit
	}
	return r
}

// Union returns the maximum of each request and limit. An unset limit is unlimited.
func (r Resources) Union(other Resources) Resources {
	limit := func(a, b int64) int64 {
		if a == 0 || b == 0 {
			return 0
		}
		return max(a, b)
	}
	return Resources{
		CPURequest: max(r.CPURequest, other.CPURequest), CPULimit: limit(r.CPULimit, other.CPULimit),
		MemoryRequest: max(r.MemoryRequest, other.MemoryRequest), MemoryLimit: limit(r.MemoryLimit, other.MemoryLimit),
	}
}

// Same reports whether the two agree in one resource, or in both when the name
// is empty.
func (r Resources) Same(name corev1.ResourceName, other Resources) bool {
	return r == r.With(name, other)
}

// LowersMemoryLimit reports whether r has a lower memory limit than before.
func (r Resources) LowersMemoryLimit(before Resources) bool {
	return r.MemoryLimit > 0 && (before.MemoryLimit == 0 || r.MemoryLimit < before.MemoryLimit)
}

// String formats the resources as request/limit pairs, such as "cpu=250m/1 memory=64Mi/128Mi".
func (r Resources) String() string {
	cpu := func(n int64) string { return resource.NewMilliQuantity(n, resource.DecimalSI).String() }
	memory := func(n int64) string { return resource.NewQuantity(n, resource.BinarySI).String() }
	var parts []string
	for _, p := range []struct {
		name           string
		request, limit int64
		text           func(int64) string
	}{{"cpu", r.CPURequest, r.CPULimit, cpu}, {"memory", r.MemoryRequest, r.MemoryLimit, memory}} {
		switch {
		case p.limit > 0:
			parts = append(parts, p.name+"="+p.text(p.request)+"/"+p.text(p.limit))
		case p.request > 0:
			parts = append(parts, p.name+"="+p.text(p.request))
		}
	}
	if len(parts) == 0 {
		return "none"
	}
	return strings.Join(parts, " ")
}

// Encode encodes the resources for an annotation. The encoding is canonical, so it can be compared without decoding.
func (r Resources) Encode() string {
	text, err := json.Marshal(r)
	if err != nil {
		panic(fmt.Sprintf("cannot encode resources: %v", err)) // unreachable: integers always marshal
	}
	return string(text)
}

// DecodeResources is the inverse of Encode. It returns false for empty or invalid input, as on a container created by
// another version of nodelet.
func DecodeResources(text string) (Resources, bool) {
	var r Resources
	if text == "" || json.Unmarshal([]byte(text), &r) != nil {
		return Resources{}, false
	}
	return r, true
}

// AppliedResources tracks the resources of a resized container or sandbox, like the kubelet's actuated resources. It is
// immutable.
type AppliedResources struct {
	// ID is the container or sandbox that the values apply to.
	ID string `json:"id"`
	// Resources are the last values that the runtime confirmed.
	Resources Resources `json:"sizes"`
	// Intent is set from before the runtime call until it succeeds. In between, either Resources or Intent may be in
	// effect, even after an agent restart (INV-19).
	Intent *Resources `json:"intent,omitempty"`
	// Unknown means that Resources is not valid.
	Unknown bool `json:"unknown,omitempty"`
}

// Matches reports whether a resource is known to have the desired value. An empty name checks both CPU and memory.
func (a AppliedResources) Matches(name corev1.ResourceName, desired Resources) bool {
	return !a.Unknown && a.Resources.Same(name, desired) && (a.Intent == nil || a.Intent.Same(name, desired))
}

// Covers reports whether the resources are known to be at least the desired ones.
func (a AppliedResources) Covers(desired Resources) bool {
	return !a.Unknown && a.Resources == a.Resources.Union(desired) && (a.Intent == nil || *a.Intent == a.Intent.Union(desired))
}

// WithIntent returns a copy with the intent to resize one resource, or both if name is empty.
func (a AppliedResources) WithIntent(name corev1.ResourceName, desired Resources) AppliedResources {
	intent := ptr.Deref(a.Intent, a.Resources).With(name, desired)
	a.Intent = &intent
	return a
}

// Confirmed returns a copy that reflects a successful resize.
func (a AppliedResources) Confirmed(name corev1.ResourceName, desired Resources) AppliedResources {
	if name == "" {
		return AppliedResources{ID: a.ID, Resources: desired}
	}
	a.Resources = a.Resources.With(name, desired)
	if a.Intent != nil && *a.Intent == a.Resources {
		a.Intent = nil
	}
	return a
}

// Reasons of a pending resize.
const (
	ResizeDeferred   = corev1.PodReasonDeferred
	ResizeInfeasible = corev1.PodReasonInfeasible
)

// PendingResize is a resize that has not been admitted. The pod keeps its allocated resources.
type PendingResize struct {
	Reason  string `json:"reason"` // ResizeDeferred or ResizeInfeasible
	Message string `json:"message"`
	// Since is when the resize was requested. Older requests are retried first.
	Since Timestamp `json:"since"`
	// Generation is the pod generation that admission evaluated.
	Generation int64 `json:"generation,omitempty"`
}

// Resizing is an admitted resize in progress.
type Resizing struct {
	// Since is when it began.
	Since Timestamp `json:"since"`
}

// HugePageSize returns the page size of a resource such as hugepages-2Mi.
func HugePageSize(name corev1.ResourceName) (size string, ok bool) {
	return strings.CutPrefix(string(name), corev1.ResourceHugePagesPrefix)
}

// ExtendedResource reports whether a resource is defined outside Kubernetes, such as example.com/dongle.
func ExtendedResource(name corev1.ResourceName) bool {
	domain, _, found := strings.Cut(string(name), "/")
	return found && domain != "kubernetes.io" && !strings.HasSuffix(domain, ".kubernetes.io")
}

// LastResources returns the last known resources of an instance: those of its last resize, or else those that it was
// created with (Made).
func LastResources(cr ContainerRecord, inst Container) (applied AppliedResources, resized bool) {
	if cr.Applied != nil && cr.Applied.ID == inst.ID {
		return *cr.Applied, true
	}
	initial, known := DecodeResources(inst.Made)
	return AppliedResources{ID: inst.ID, Resources: initial, Unknown: !known}, false
}
