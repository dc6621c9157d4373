package pod

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	resourcehelper "k8s.io/component-helpers/resource"
)

// Resources are the resources that can change while a container or a pod runs: CPU
// in thousandths of a core, memory in bytes. Zero means none. Two of them are
// compared with ==, whatever notation their author used.
type Resources struct {
	CPURequest    int64 `json:"cpuRequest,omitempty"`
	CPULimit      int64 `json:"cpuLimit,omitempty"`
	MemoryRequest int64 `json:"memoryRequest,omitempty"`
	MemoryLimit   int64 `json:"memoryLimit,omitempty"`
}

// ResourcesOf reads requests and limits. A missing request is the limit.
func ResourcesOf(r *corev1.ResourceRequirements) Resources { return resourcesOf(r.Requests, r.Limits) }

// ResourcesOfContainer returns what a container of a pod may use: where it has no limit of its own, that of the pod as
// a whole is its limit too.
func ResourcesOfContainer(spec *corev1.PodSpec, c *corev1.Container) Resources {
	out := ResourcesOf(&c.Resources)
	if spec.Resources == nil {
		return out
	}
	whole := ResourcesOf(spec.Resources)
	out.CPULimit = cmp.Or(out.CPULimit, whole.CPULimit)
	out.MemoryLimit = cmp.Or(out.MemoryLimit, whole.MemoryLimit)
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

// ResourcesOfPod returns what a pod as a whole may use, without its overhead.
// A limit holds for the pod only when it has one of its own or every container
// has one.
func ResourcesOfPod(p *corev1.Pod) Resources {
	options := resourcehelper.PodResourcesOptions{ExcludeOverhead: true}
	limits := resourcehelper.PodLimits(p, options)
	for _, name := range []corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory} {
		if !podLimited(p, name) {
			delete(limits, name)
		}
	}
	return resourcesOf(resourcehelper.PodRequests(p, options), limits)
}

func podLimited(p *corev1.Pod, name corev1.ResourceName) bool {
	if p.Spec.Resources != nil {
		if _, ok := p.Spec.Resources.Limits[name]; ok {
			return true
		}
	}
	for _, list := range [][]corev1.Container{p.Spec.InitContainers, p.Spec.Containers} {
		for i := range list {
			if _, ok := list[i].Resources.Limits[name]; !ok {
				return false
			}
		}
	}
	return true
}

// With returns s with one resource taken from other: cpu or memory, or both of
// them when the name is empty.
func (s Resources) With(name corev1.ResourceName, other Resources) Resources {
	if name != corev1.ResourceMemory {
		s.CPURequest, s.CPULimit = other.CPURequest, other.CPULimit
	}
	if name != corev1.ResourceCPU {
		s.MemoryRequest, s.MemoryLimit = other.MemoryRequest, other.MemoryLimit
	}
	return s
}

// Union returns the least sizes that are enough for both. No limit is more than any.
func (s Resources) Union(other Resources) Resources {
	limit := func(a, b int64) int64 {
		if a == 0 || b == 0 {
			return 0
		}
		return max(a, b)
	}
	return Resources{
		CPURequest: max(s.CPURequest, other.CPURequest), CPULimit: limit(s.CPULimit, other.CPULimit),
		MemoryRequest: max(s.MemoryRequest, other.MemoryRequest), MemoryLimit: limit(s.MemoryLimit, other.MemoryLimit),
	}
}

// Same reports whether the two agree in one resource, or in both when the name
// is empty.
func (s Resources) Same(name corev1.ResourceName, other Resources) bool {
	return s == s.With(name, other)
}

// Shrinks reports whether a memory limit of s is a tighter one than before.
func (s Resources) Shrinks(before Resources) bool {
	return s.MemoryLimit > 0 && (before.MemoryLimit == 0 || s.MemoryLimit < before.MemoryLimit)
}

// String returns the sizes as messages show them: cpu=250m/1 memory=64Mi/128Mi,
// the request before the limit.
func (s Resources) String() string {
	cpu := func(n int64) string { return resource.NewMilliQuantity(n, resource.DecimalSI).String() }
	memory := func(n int64) string { return resource.NewQuantity(n, resource.BinarySI).String() }
	var parts []string
	for _, p := range []struct {
		name           string
		request, limit int64
		text           func(int64) string
	}{{"cpu", s.CPURequest, s.CPULimit, cpu}, {"memory", s.MemoryRequest, s.MemoryLimit, memory}} {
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

// Encode returns the sizes as an annotation holds them. It is the same text for
// equal sizes, so that most comparisons need no decoding.
func (s Resources) Encode() string {
	text, err := json.Marshal(s)
	if err != nil {
		panic(fmt.Sprintf("cannot encode sizes: %v", err)) // four numbers always can be
	}
	return string(text)
}

// DecodeResources reads what Encode wrote. It returns false for anything else:
// nothing is known of a container that another version of nodelet made.
func DecodeResources(text string) (Resources, bool) {
	var s Resources
	if text == "" || json.Unmarshal([]byte(text), &s) != nil {
		return Resources{}, false
	}
	return s, true
}

// AppliedResources is what a running container or a ready sandbox was given after it was
// made. It is not changed in place.
type AppliedResources struct {
	// ID is the container or the sandbox; what is said of another one is void.
	ID string `json:"id"`
	// Resources are what the runtime confirmed last.
	Resources Resources `json:"sizes"`
	// Intent is set from before the runtime is asked until it confirms: in between
	// the one or the other may hold, whatever happened to the agent (INV-19).
	Intent *Resources `json:"intent,omitempty"`
	// Unknown says that nothing is known beside the intent.
	Unknown bool `json:"unknown,omitempty"`
}

// Holds reports whether a resource is certain to be as wanted; an empty name
// means both.
func (g AppliedResources) Holds(name corev1.ResourceName, want Resources) bool {
	return !g.Unknown && g.Resources.Same(name, want) && (g.Intent == nil || g.Intent.Same(name, want))
}

// Covers reports whether it is certain that there is enough for what is wanted.
func (g AppliedResources) Covers(want Resources) bool {
	return !g.Unknown && g.Resources == g.Resources.Union(want) && (g.Intent == nil || *g.Intent == g.Intent.Union(want))
}

// Asked returns g with an intent for one resource, or for both.
func (g AppliedResources) Asked(name corev1.ResourceName, want Resources) AppliedResources {
	intent := g.Resources
	if g.Intent != nil {
		intent = *g.Intent
	}
	intent = intent.With(name, want)
	g.Intent = &intent
	return g
}

// Confirmed returns g after the runtime did what was asked.
func (g AppliedResources) Confirmed(name corev1.ResourceName, want Resources) AppliedResources {
	if name == "" {
		return AppliedResources{ID: g.ID, Resources: want}
	}
	g.Resources = g.Resources.With(name, want)
	if g.Intent != nil && *g.Intent == g.Resources {
		g.Intent = nil
	}
	return g
}

// Reasons of a resize that is not granted.
const (
	ResizeDeferred   = corev1.PodReasonDeferred
	ResizeInfeasible = corev1.PodReasonInfeasible
)

// PendingResize is a resize that the node has not granted: the pod runs on with
// what it has.
type PendingResize struct {
	Reason  string `json:"reason"` // ResizeDeferred or ResizeInfeasible
	Message string `json:"message"`
	// Since is when it was asked for: who waits longer comes first.
	Since Timestamp `json:"since"`
	// Generation is that of the spec which was judged.
	Generation int64 `json:"generation,omitempty"`
}

// Resizing is a resize that was granted and is being carried out.
type Resizing struct {
	// Since is when it began.
	Since Timestamp `json:"since"`
}

// HugepagesOf returns the size of the pages of a resource such as hugepages-2Mi.
func HugepagesOf(name corev1.ResourceName) (size string, is bool) {
	return strings.CutPrefix(string(name), corev1.ResourceHugePagesPrefix)
}

// ExtendedResource reports whether a resource is defined outside Kubernetes, such as example.com/dongle.
func ExtendedResource(name corev1.ResourceName) bool {
	domain, _, found := strings.Cut(string(name), "/")
	return found && domain != "kubernetes.io" && !strings.HasSuffix(domain, ".kubernetes.io")
}
