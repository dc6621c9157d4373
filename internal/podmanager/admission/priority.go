package admission

import (
	"cmp"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/pod"
)

// Reasons for pods whose priority cannot be resolved.
const (
	ReasonNoClass          = "PriorityClassNotFound"
	ReasonPriorityMismatch = "PriorityMismatch"
)

// ResolvePriority sets a pod's priority and preemption policy from its PriorityClass, like the Priority admission plug-in.
// Explicit values must match a named class. Without a class name they take precedence over the default class, whose
// name is set only if both values match it. The function is idempotent, and returns p itself if no class applies.
func ResolvePriority(p *corev1.Pod, classes []*schedulingv1.PriorityClass) (*corev1.Pod, *Rejection) {
	name := p.Spec.PriorityClassName
	class := findClass(name, classes)
	switch {
	case name != "" && class == nil:
		return p, &Rejection{Reason: ReasonNoClass, Awaited: pod.Awaited{Kind: "PriorityClass", Name: name}, Message: fmt.Sprintf(
			"spec.priorityClassName: PriorityClass %q not found; the pod starts when it is created", name)}
	case name != "":
		if rejection := checkMismatch(p, class); rejection != nil {
			return p, rejection
		}
	case p.Spec.Priority == nil:
		class, _ = DefaultPriorityClass(classes)
	}
	if class == nil {
		return p, nil
	}
	p = p.DeepCopy()
	p.Spec.Priority = new(class.Value)
	// Naming a default class whose policy differs from the pod's would make the next call reject the pod.
	if podPolicy := p.Spec.PreemptionPolicy; podPolicy == nil || *podPolicy == preemptionPolicy(class) {
		p.Spec.PriorityClassName = class.Name
		p.Spec.PreemptionPolicy = new(preemptionPolicy(class))
	}
	return p, nil
}

// findClass returns the named PriorityClass, or nil. The system classes need no manifest.
func findClass(name string, classes []*schedulingv1.PriorityClass) *schedulingv1.PriorityClass {
	if at := slices.IndexFunc(classes, func(c *schedulingv1.PriorityClass) bool { return c.Name == name }); at >= 0 {
		return classes[at]
	}
	value, builtin := pod.SystemPriority(name)
	if !builtin {
		return nil
	}
	return &schedulingv1.PriorityClass{Name: name, Value: value}
}

// checkMismatch rejects a pod whose priority or preemption policy differs from that of its class.
func checkMismatch(p *corev1.Pod, class *schedulingv1.PriorityClass) *Rejection {
	reject := func(field string, podValue, classValue any) *Rejection {
		return &Rejection{Reason: ReasonPriorityMismatch, Message: fmt.Sprintf(
			"%s is %v, but PriorityClass %q has %v; remove the field from the pod", field, podValue, class.Name, classValue)}
	}
	if priority := p.Spec.Priority; priority != nil && *priority != class.Value {
		return reject("spec.priority", *priority, class.Value)
	}
	if podPolicy := p.Spec.PreemptionPolicy; podPolicy != nil && *podPolicy != preemptionPolicy(class) {
		return reject("spec.preemptionPolicy", *podPolicy, preemptionPolicy(class))
	}
	return nil
}

func preemptionPolicy(class *schedulingv1.PriorityClass) corev1.PreemptionPolicy {
	return ptr.Deref(class.PreemptionPolicy, corev1.PreemptLowerPriority)
}

// DefaultPriorityClass returns the global default PriorityClass, or nil. If there are several, the lowest value wins and the rest
// are returned as others.
func DefaultPriorityClass(classes []*schedulingv1.PriorityClass) (class *schedulingv1.PriorityClass, others []*schedulingv1.PriorityClass) {
	all := slices.DeleteFunc(slices.Clone(classes), func(c *schedulingv1.PriorityClass) bool { return !c.GlobalDefault })
	if len(all) == 0 {
		return nil, nil
	}
	slices.SortFunc(all, func(a, b *schedulingv1.PriorityClass) int {
		return cmp.Or(cmp.Compare(a.Value, b.Value), cmp.Compare(a.Name, b.Name))
	})
	return all[0], all[1:]
}
