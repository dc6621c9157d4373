package sidecarset

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"nodelet.dev/nodelet/internal/apis/kruise"
)

// baseOf returns the name of the set that a set is a canary of; empty for none.
func baseOf(s *kruise.SidecarSet) string {
	if s.Annotations[kruise.CanaryAnnotation] != "true" {
		return ""
	}
	return s.Annotations[kruise.BaseAnnotation]
}

// WithoutBases returns the sets, all of which match one pod, without those whose canary
// is among them.
func WithoutBases(matching []*kruise.SidecarSet) []*kruise.SidecarSet {
	return slices.DeleteFunc(slices.Clone(matching), func(s *kruise.SidecarSet) bool {
		return slices.ContainsFunc(matching, func(o *kruise.SidecarSet) bool { return baseOf(o) == s.Name })
	})
}

// Yields reports whether a pod gets a canary of the set in place of the set itself.
func Yields(s *kruise.SidecarSet, inForce []*kruise.SidecarSet, p *corev1.Pod, namespaces Namespaces) bool {
	return slices.ContainsFunc(inForce, func(o *kruise.SidecarSet) bool {
		return baseOf(o) == s.Name && !o.Spec.InjectionStrategy.Paused && Matches(o, p, namespaces)
	})
}

// pair checks a set beside the others as a canary and as a base. A canary whose base
// went away may still be edited.
func pair(s, before *kruise.SidecarSet, others map[string]*kruise.SidecarSet) field.ErrorList {
	base := baseOf(s)
	if base == "" {
		return nil
	}
	path := field.NewPath("metadata", "annotations").Key(kruise.BaseAnnotation)
	var all field.ErrorList
	switch other := others[base]; {
	case other == nil && (before == nil || baseOf(before) != base):
		all = append(all, field.Invalid(path, base, "there is no SidecarSet of this name"))
	case other != nil && baseOf(other) != "":
		all = append(all, field.Invalid(path, base, "that SidecarSet is a canary itself"))
	}
	for _, name := range sortedNames(others) {
		if baseOf(others[name]) == s.Name {
			all = append(all, field.Forbidden(path, "SidecarSet "+name+" is a canary of this one, which cannot be a canary then"))
		}
	}
	return all
}
