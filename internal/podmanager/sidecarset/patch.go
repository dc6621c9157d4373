package sidecarset

import (
	"fmt"
	"maps"
	"slices"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// patchAll applies the patchPodMetadata of all sets.
func (in *injector) patchAll() error {
	for _, p := range in.sets {
		for key, value := range p.state.Retained {
			if _, exists := in.out.Annotations[key]; !exists {
				in.annotate(key, value)
			}
		}
		for i := range p.current.Spec.PatchPodMetadata {
			if err := in.patch(&p.current.Spec.PatchPodMetadata[i]); err != nil {
				return fmt.Errorf("cannot inject SidecarSet %s: spec.patchPodMetadata[%d]: %w", p.name, i, err)
			}
		}
	}
	return nil
}

func (in *injector) patch(m *kruise.MetadataPatch) error {
	for _, key := range slices.Sorted(maps.Keys(m.Annotations)) {
		value := m.Annotations[key]
		old, exists := in.out.Annotations[key]
		switch {
		case m.PatchPolicy == kruise.PatchRetain && exists, m.PatchPolicy == "" && exists:
			continue
		case m.PatchPolicy == kruise.PatchMergeJSON && old != "":
			merged, err := jsonpatch.MergePatch([]byte(old), []byte(value))
			if err != nil {
				return fmt.Errorf("cannot merge annotation %s into the pod's value %q: %w", key, old, err)
			}
			value = string(merged)
		}
		in.annotate(key, value)
	}
	return nil
}

// retainedAnnotations returns the annotations that keep their values in an update from one version of a set to another.
func retainedAnnotations(inj pod.Injection, from, to *kruise.SidecarSet) map[string]string {
	out, policy := map[string]string{}, patchPolicies(to)
	for _, m := range from.Spec.PatchPodMetadata {
		for key, value := range m.Annotations {
			if m.PatchPolicy == kruise.PatchRetain || policy[key] == kruise.PatchRetain {
				out[key] = value
			}
		}
	}
	maps.Copy(out, inj.Retained)
	maps.DeleteFunc(out, func(key, _ string) bool { return policy[key] == kruise.PatchOverwrite })
	delete(out, pod.RestartOnChangeAnnotation) // it names containers, so it must follow the set
	if len(out) == 0 {
		return nil
	}
	return out
}

func (in *injector) annotate(key, value string) {
	if in.out.Annotations == nil {
		in.out.Annotations = map[string]string{}
	}
	in.out.Annotations[key] = value
}
