package pod

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
)

// WithResources returns the pod with the cpu and memory of another version of it:
// what the node granted, while the rest is already as its author wants it.
func WithResources(p, granted *corev1.Pod) *corev1.Pod {
	if SameResources(p, granted) {
		return p
	}
	out := p.DeepCopy()
	out.Spec.Resources = granted.Spec.Resources.DeepCopy()
	for _, list := range [][]corev1.Container{out.Spec.Containers, out.Spec.InitContainers} {
		for i := range list {
			if g, _ := Find(&granted.Spec, list[i].Name); g != nil {
				list[i].Resources = *g.Resources.DeepCopy()
			}
		}
	}
	return out
}

// SameResources reports whether two versions of a pod have the same resources.
func SameResources(a, b *corev1.Pod) bool {
	return a == b || apiequality.Semantic.DeepEqual(a.Spec.Resources, b.Spec.Resources) &&
		alike(a, b, func(c, d corev1.Container) bool { return apiequality.Semantic.DeepEqual(c.Resources, d.Resources) })
}

// SameImages reports whether two versions of a pod have the same images.
func SameImages(a, b *corev1.Pod) bool {
	return alike(a, b, func(c, d corev1.Container) bool { return c.Image == d.Image })
}

// alike compares the containers of two pods in their order.
func alike(a, b *corev1.Pod, same func(c, d corev1.Container) bool) bool {
	return slices.EqualFunc(a.Spec.Containers, b.Spec.Containers, same) &&
		slices.EqualFunc(a.Spec.InitContainers, b.Spec.InitContainers, same)
}

// Description is what the worker of a pod does not know of it.
type Description struct {
	// Resized is the pod with the resources that it asks for, nil while it has them.
	Resized *corev1.Pod
	// Conditions are those of updates and of SidecarSets.
	Conditions []corev1.PodCondition
}

// LastGrace is what the last level has beyond its grace, before it counts as out of time: what
// is killed takes a moment to be gone and written down.
const LastGrace = 2 * time.Second
