package sidecarset

import (
	"fmt"
	"maps"
	"reflect"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"nodelet.dev/nodelet/internal/apis/kruise"
)

// ValidateEdit checks a new version of a set against the one before: its containers can
// be taken away, and not added or renamed, and each keeps its way to upgrade. A
// canary stays one of its base (1.7).
func ValidateEdit(before, after *kruise.SidecarSet) field.ErrorList {
	var all field.ErrorList
	if base := baseOf(before); base != "" && baseOf(after) != base {
		all = append(all, field.Forbidden(field.NewPath("metadata", "annotations").Key(kruise.BaseAnnotation),
			fmt.Sprintf("it is a canary of %s, which cannot change", base)))
	}
	for i := range after.Spec.Containers {
		c := &after.Spec.Containers[i]
		path := field.NewPath("spec", "containers").Index(i)
		at := slices.IndexFunc(before.Spec.Containers, func(o kruise.Container) bool { return o.Name == c.Name })
		if at < 0 {
			all = append(all, field.Forbidden(path.Child("name"),
				fmt.Sprintf("the set had no container %q: containers cannot be added to it or renamed", c.Name)))
			continue
		}
		if was := before.Spec.Containers[at].UpgradeStrategy.UpgradeType; was != c.UpgradeStrategy.UpgradeType {
			all = append(all, field.Forbidden(path.Child("upgradeStrategy", "upgradeType"), fmt.Sprintf("it was %s, which cannot change", was)))
		}
	}
	return all
}

// Conflicts checks a set against another one that may be for the same pods: they
// may not have containers of one name, nor volumes of one name that differ, nor change
// one annotation in ways that depend on the order. A canary and its base never get into
// one pod, whichever of them is the one that changes.
func Conflicts(s, other *kruise.SidecarSet) field.ErrorList {
	if s.Name == other.Name || baseOf(s) == other.Name || baseOf(other) == s.Name || !Overlap(s, other) {
		return nil
	}
	spec := field.NewPath("spec")
	all := sameNames(s.Spec.Containers, other.Spec.Containers, spec.Child("containers"), other.Name)
	all = append(all, sameNames(s.Spec.InitContainers, other.Spec.InitContainers, spec.Child("initContainers"), other.Name)...)
	for i := range s.Spec.Volumes {
		v := &s.Spec.Volumes[i]
		if slices.ContainsFunc(other.Spec.Volumes, func(o corev1.Volume) bool { return o.Name == v.Name && !reflect.DeepEqual(o, *v) }) {
			all = append(all, field.Invalid(spec.Child("volumes").Index(i), v.Name,
				"SidecarSet "+other.Name+", which may be for the same pods, has another volume of this name"))
		}
	}
	theirs := policies(other)
	for i := range s.Spec.PatchPodMetadata {
		p := &s.Spec.PatchPodMetadata[i]
		for _, key := range slices.Sorted(maps.Keys(p.Annotations)) {
			if clash(p.PatchPolicy, theirs[key]) {
				all = append(all, field.Invalid(spec.Child("patchPodMetadata").Index(i).Child("annotations").Key(key), string(p.PatchPolicy),
					"SidecarSet "+other.Name+", which may be for the same pods, changes it too"))
			}
		}
	}
	return all
}

func sameNames(ours, theirs []kruise.Container, path *field.Path, other string) field.ErrorList {
	var all field.ErrorList
	for i := range ours {
		if slices.ContainsFunc(theirs, func(o kruise.Container) bool { return o.Name == ours[i].Name }) {
			all = append(all, field.Invalid(path.Index(i).Child("name"), ours[i].Name,
				"SidecarSet "+other+", which may be for the same pods, has a container of this name"))
		}
	}
	return all
}

func policies(s *kruise.SidecarSet) map[string]kruise.PatchPolicy {
	out := map[string]kruise.PatchPolicy{}
	for i := range s.Spec.PatchPodMetadata {
		for key := range s.Spec.PatchPodMetadata[i].Annotations {
			out[key] = s.Spec.PatchPodMetadata[i].PatchPolicy
		}
	}
	return out
}

// clash reports whether two policies for one annotation depend on who comes first.
func clash(a, b kruise.PatchPolicy) bool {
	if a == "" || b == "" || a == kruise.PatchRetain || b == kruise.PatchRetain {
		return false
	}
	return a == kruise.PatchOverwrite || b == kruise.PatchOverwrite
}
