package sidecars

import (
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/injection"
)

// input holds the objects of the manifests.
type input struct {
	sets       []*kruise.SidecarSet          // defaulted and valid
	declared   map[string]*kruise.SidecarSet // as written, by name
	namespaces injection.Namespaces
	whitelist  *corev1.ConfigMap
}

func decode(manifests [][]byte) (input, error) {
	in := input{declared: map[string]*kruise.SidecarSet{}, namespaces: injection.Namespaces{}}
	for i, manifest := range manifests {
		if len(manifest) > apis.BytesMax {
			return in, fmt.Errorf("manifest %d: it is larger than %d MiB", i+1, apis.BytesMax>>20)
		}
		for document, decodeErr := range apis.Decode(manifest) {
			if decodeErr != nil {
				return in, fmt.Errorf("manifest %d: %w", i+1, decodeErr)
			}
			if err := in.add(document); err != nil {
				return in, fmt.Errorf("manifest %d: line %d: %w", i+1, document.Line, err)
			}
		}
	}
	return in, nil
}

func (in *input) add(document apis.Document) error {
	switch o := document.Object.(type) {
	case *kruise.SidecarSet:
		return in.addSet(o)
	case *corev1.Namespace:
		if _, exists := in.namespaces[o.Name]; exists {
			return fmt.Errorf("a second Namespace is named %q", o.Name)
		}
		in.namespaces[o.Name] = o.Labels
		return nil
	case *corev1.ConfigMap:
		if o.Namespace == kruise.ConfigNamespace && o.Name == kruise.ConfigName && in.whitelist == nil {
			in.whitelist = o
			return nil
		}
	}
	return errors.New("this " + document.Kind + " has no part in an injection; pass only SidecarSets, Namespaces and one whitelist")
}

func (in *input) addSet(declared *kruise.SidecarSet) error {
	if in.declared[declared.Name] != nil {
		return fmt.Errorf("a second SidecarSet is named %q", declared.Name)
	}
	declared.Namespace = "" // an API server drops the namespace as well
	set, _ := apis.DefaultObject(declared).(*kruise.SidecarSet)
	errs := apis.ValidateObject(set)
	if len(errs) == 0 {
		errs = apis.ValidateInjectable(set)
	}
	if len(errs) > 0 {
		return fmt.Errorf("SidecarSet %s: %w", set.Name, errs.ToAggregate())
	}
	in.sets, in.declared[set.Name] = append(in.sets, set), declared
	return nil
}
