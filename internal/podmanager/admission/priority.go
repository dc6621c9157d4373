package admission

import (
	"cmp"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// Reasons of pods whose class does not give them a priority.
const (
	ReasonNoClass       = "PriorityClassNotFound"
	ReasonOtherPriority = "PriorityMismatch"
)

// Prioritize returns a pod with the priority and the preemption policy of its class, or
// why it cannot have them. What a pod says itself has to be what the class says that it
// names. Where it names none it counts, and the default class gives the rest: its name
// only to a pod that is in all like the others of the class. A pod that has nothing to get
// is returned as it is, and so is one that was given all of it before.
func Prioritize(p *corev1.Pod, classes []*schedulingv1.PriorityClass) (*corev1.Pod, *Refusal) {
	name := p.Spec.PriorityClassName
	class := named(name, classes)
	switch {
	case name != "" && class == nil:
		return p, &Refusal{Reason: ReasonNoClass, Message: fmt.Sprintf(
			"cannot start Pod %s: spec.priorityClassName names PriorityClass %q, which is not there; the pod starts when it is", pod.KeyOf(p), name)}
	case name != "":
		if r := disagrees(p, class); r != nil {
			return p, r
		}
	case p.Spec.Priority == nil:
		class, _ = Default(classes)
	}
	if class == nil {
		return p, nil
	}
	p = p.DeepCopy()
	p.Spec.Priority = new(class.Value)
	if own := p.Spec.PreemptionPolicy; own == nil || *own == preemptionPolicy(class) {
		p.Spec.PriorityClassName, p.Spec.PreemptionPolicy = class.Name, new(preemptionPolicy(class))
	}
	return p, nil
}

// named returns the class of a name, nil when there is none. Those of the system are
// there without a document.
func named(name string, classes []*schedulingv1.PriorityClass) *schedulingv1.PriorityClass {
	if at := slices.IndexFunc(classes, func(c *schedulingv1.PriorityClass) bool { return c.Name == name }); at >= 0 {
		return classes[at]
	}
	value, is := pod.SystemPriority(name)
	if !is {
		return nil
	}
	return &schedulingv1.PriorityClass{ObjectMeta: metav1.ObjectMeta{Name: name}, Value: value}
}

// disagrees returns what a pod says otherwise than the class that it names, nil for
// nothing.
func disagrees(p *corev1.Pod, class *schedulingv1.PriorityClass) *Refusal {
	refuse := func(field string, has, wants any) *Refusal {
		return &Refusal{Reason: ReasonOtherPriority, Message: fmt.Sprintf(
			"cannot start Pod %s: %s is %v, and PriorityClass %q says %v; leave it out of the pod", pod.KeyOf(p), field, has, class.Name, wants)}
	}
	if n := p.Spec.Priority; n != nil && *n != class.Value {
		return refuse("spec.priority", *n, class.Value)
	}
	if own := p.Spec.PreemptionPolicy; own != nil && *own != preemptionPolicy(class) {
		return refuse("spec.preemptionPolicy", *own, preemptionPolicy(class))
	}
	return nil
}

func preemptionPolicy(class *schedulingv1.PriorityClass) corev1.PreemptionPolicy {
	if class.PreemptionPolicy == nil {
		return corev1.PreemptLowerPriority
	}
	return *class.PreemptionPolicy
}

// Default returns the class of pods that name none, nil when there is none: of several
// the one with the least value, and the others.
func Default(classes []*schedulingv1.PriorityClass) (class *schedulingv1.PriorityClass, others []*schedulingv1.PriorityClass) {
	all := slices.DeleteFunc(slices.Clone(classes), func(c *schedulingv1.PriorityClass) bool { return !c.GlobalDefault })
	if len(all) == 0 {
		return nil, nil
	}
	slices.SortFunc(all, func(a, b *schedulingv1.PriorityClass) int {
		return cmp.Or(cmp.Compare(a.Value, b.Value), cmp.Compare(a.Name, b.Name))
	})
	return all[0], all[1:]
}
