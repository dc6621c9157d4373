package sidecarset

import (
	"fmt"
	"maps"
	"slices"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"

	"nodelet.dev/nodelet/internal/apis/kruise"
)

// patchAll changes the annotations of the pod as all sets say.
func (in *injection) patchAll() error {
	for _, p := range in.parts {
		for i := range p.now.Spec.PatchPodMetadata {
			if err := in.patch(&p.now.Spec.PatchPodMetadata[i]); err != nil {
				return fmt.Errorf("cannot inject SidecarSet %s: spec.patchPodMetadata[%d]: %w", p.name, i, err)
			}
		}
	}
	return nil
}

func (in *injection) patch(m *kruise.MetadataPatch) error {
	for _, key := range slices.Sorted(maps.Keys(m.Annotations)) {
		value := m.Annotations[key]
		old, there := in.out.Annotations[key]
		switch {
		case m.PatchPolicy == kruise.PatchRetain && there, m.PatchPolicy == "" && there:
			continue
		case m.PatchPolicy == kruise.PatchMergeJSON && old != "":
			merged, err := jsonpatch.MergePatch([]byte(old), []byte(value))
			if err != nil {
				return fmt.Errorf("cannot merge annotation %s into %q of the pod: %w", key, old, err)
			}
			value = string(merged)
		}
		in.annotate(key, value)
	}
	return nil
}

func (in *injection) annotate(key, value string) {
	if in.out.Annotations == nil {
		in.out.Annotations = map[string]string{}
	}
	in.out.Annotations[key] = value
}
