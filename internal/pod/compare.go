package pod

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
)

// WithResources returns p with the resources of allocated, so that other changes can apply while a resize is pending.
// It modifies neither argument.
func WithResources(p, allocated *corev1.Pod) *corev1.Pod {
	if SameResources(p, allocated) {
		return p
	}
	out := p.DeepCopy()
	out.Spec.Resources = allocated.Spec.Resources.DeepCopy()
	for c := range Containers(&out.Spec) {
		if other, _ := Find(&allocated.Spec, c.Name); other != nil {
			c.Resources = *other.Resources.DeepCopy()
		}
	}
	return out
}

// SameResources reports whether two versions of a pod have the same resources.
func SameResources(a, b *corev1.Pod) bool {
	return a == b || apiequality.Semantic.DeepEqual(a.Spec.Resources, b.Spec.Resources) &&
		containersEqual(a, b, func(c, d corev1.Container) bool { return apiequality.Semantic.DeepEqual(c.Resources, d.Resources) })
}

// SameImages reports whether two versions of a pod have the same images.
func SameImages(a, b *corev1.Pod) bool {
	return containersEqual(a, b, func(c, d corev1.Container) bool { return c.Image == d.Image })
}

// containersEqual compares the containers of two pods pairwise.
func containersEqual(a, b *corev1.Pod, same func(c, d corev1.Container) bool) bool {
	return slices.EqualFunc(a.Spec.Containers, b.Spec.Containers, same) &&
		slices.EqualFunc(a.Spec.InitContainers, b.Spec.InitContainers, same)
}

// StatusOverlay is the part of a pod's status that comes from the pod manager and not from the worker.
type StatusOverlay struct {
	// Resized is the pod with its desired resources, or nil if they are allocated.
	Resized *corev1.Pod
	// Conditions report updates and SidecarSets.
	Conditions []corev1.PodCondition
	// UpdateCause is the cause of ConditionUpdatePending.
	UpdateCause Cause
}

// CompareBool orders false before true.
func CompareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}
