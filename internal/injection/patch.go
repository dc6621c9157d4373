package injection

import (
	"fmt"
	"maps"
	"slices"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// patchAll applies the patchPodMetadata of all sets.
func (in *injector) patchAll() error {
	for _, set := range in.sets {
		for key, value := range set.state.Retained {
			if _, exists := in.out.Annotations[key]; !exists {
				in.annotate(key, value)
			}
		}
		for i := range set.current.Spec.PatchPodMetadata {
			if err := in.patch(&set.current.Spec.PatchPodMetadata[i]); err != nil {
				return fmt.Errorf("cannot inject SidecarSet %s: spec.patchPodMetadata[%d]: %w", set.name, i, err)
			}
		}
	}
	return nil
}

func (in *injector) patch(patch *kruise.MetadataPatch) error {
	for _, key := range slices.Sorted(maps.Keys(patch.Annotations)) {
		value := patch.Annotations[key]
		old, exists := in.out.Annotations[key]
		switch {
		case exists && (patch.PatchPolicy == kruise.PatchRetain || patch.PatchPolicy == ""):
			continue
		case patch.PatchPolicy == kruise.PatchMergeJSON && old != "":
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

// RetainedAnnotations returns the annotations that keep their values in an update from one version of a set to another.
func RetainedAnnotations(inj pod.Injection, before, after *kruise.SidecarSet) map[string]string {
	out := map[string]string{}
	policy := patchPolicies(after)
	for _, patch := range before.Spec.PatchPodMetadata {
		for key, value := range patch.Annotations {
			if patch.PatchPolicy == kruise.PatchRetain || policy[key] == kruise.PatchRetain {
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
	metav1.SetMetaDataAnnotation(&in.out.ObjectMeta, key, value)
}
