package config

import (
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/util/validation"
)

// RuntimeClass is the standalone equivalent of a cluster's RuntimeClass object.
type RuntimeClass struct {
	// Name is the value of spec.runtimeClassName that selects this class. It must be a unique DNS subdomain.
	Name string `json:"name"`
	// Handler is the CRI runtime handler, such as runsc. It must be a DNS label.
	Handler string `json:"handler"`
	// Overhead is the resource usage of a pod in addition to that of its containers.
	Overhead RuntimeOverhead `json:"overhead,omitzero"`
}

// RuntimeOverhead is the resource overhead of a pod sandbox.
type RuntimeOverhead struct {
	// PodFixed maps cpu and memory to the quantities added to each pod. Empty means no overhead.
	PodFixed map[string]string `json:"podFixed,omitempty"`
}

// RuntimeClass looks up a class by name.
func (c *Configuration) RuntimeClass(name string) (RuntimeClass, bool) {
	i := slices.IndexFunc(c.RuntimeClasses, func(r RuntimeClass) bool { return r.Name == name })
	if i < 0 {
		return RuntimeClass{}, false
	}
	return c.RuntimeClasses[i], true
}

// ResourceList returns the value for spec.overhead, or nil if there is no overhead.
func (o RuntimeOverhead) ResourceList() corev1.ResourceList {
	if len(o.PodFixed) == 0 {
		return nil
	}
	return parseQuantities(o.PodFixed)
}

func (c *Configuration) checkRuntimeClasses(l *errorList) {
	for i, r := range c.RuntimeClasses {
		field := fmt.Sprintf("runtimeClasses[%d]", i)
		for _, message := range validation.IsDNS1123Subdomain(r.Name) {
			l.check(false, field+".name", "%s", message)
		}
		for _, message := range validation.IsDNS1123Label(r.Handler) {
			l.check(false, field+".handler", "%s", message)
		}
		first := slices.IndexFunc(c.RuntimeClasses, func(other RuntimeClass) bool { return other.Name == r.Name })
		l.check(first == i, field+".name", "%q is the name of runtimeClasses[%d] too", r.Name, first)
		for _, name := range slices.Sorted(maps.Keys(r.Overhead.PodFixed)) {
			q, err := resource.ParseQuantity(r.Overhead.PodFixed[name])
			known := name == string(corev1.ResourceCPU) || name == string(corev1.ResourceMemory)
			l.check(known, field+".overhead.podFixed."+name, "must be cpu or memory")
			l.check(!known || (err == nil && q.Sign() >= 0), field+".overhead.podFixed."+name, "%q is not a quantity, such as 100m or 64Mi",
				r.Overhead.PodFixed[name])
		}
	}
}
