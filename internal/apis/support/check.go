package support

import (
	"fmt"
	"reflect"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"nodelet.dev/nodelet/internal/pod"
)

// Unsupported returns an error for each unsupported field that an object sets. Default values are accepted, so the object may
// or may not be defaulted.
func Unsupported(object runtime.Object) field.ErrorList {
	p, isPod := object.(*corev1.Pod)
	hasCluster := isPod && pod.FromCluster(p)
	var errs field.ErrorList
	Walk(object, func(path *field.Path, r Rule) {
		if r.Level == Rejected && (!r.clusterOnly || !hasCluster) {
			errs = append(errs, field.Forbidden(path, "not supported yet: "+r.Reason))
		}
	})
	return errs
}

// NoEffectMessages returns a message for each field that is set but has no effect on a single node.
func NoEffectMessages(object runtime.Object) []string {
	var messages []string
	Walk(object, func(path *field.Path, r Rule) {
		if r.Level == Ignored {
			messages = append(messages, fmt.Sprintf("%s has no effect: %s", path, r.Reason))
		}
	})
	return messages
}

const (
	// ReasonWithoutEffect marks an object or a field that has no effect on a single node.
	ReasonWithoutEffect = "WithoutEffect"
	// ReasonUnknownAnnotation is the reason of the warning about a misspelled or misplaced annotation.
	ReasonUnknownAnnotation = "UnknownAnnotation"
)

// IgnoredField is a field that an object sets and nodelet ignores.
type IgnoredField struct {
	Field   string
	Reason  string // apis.ReasonNeedsCluster, ReasonWithoutEffect or ReasonUnknownAnnotation
	Message string
}

// UnsupportedResources describes the unsupported resource names.
const UnsupportedResources = "resources other than cpu, memory, ephemeral-storage, hugepages and extended resources"

// Walk reports each rejected or ignored field that an object sets.
func Walk(object runtime.Object, report func(*field.Path, Rule)) {
	walk(Table(), reflect.ValueOf(object), nil, report)
}

func walk(table map[string]Rules, v reflect.Value, path *field.Path, report func(*field.Path, Rule)) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			walk(table, v.Elem(), path, report)
		}
	case reflect.Slice:
		for i := range v.Len() {
			walk(table, v.Index(i), path.Index(i), report)
		}
	case reflect.Struct:
		typeRules, ok := table[TableKey(v.Type())]
		if !ok {
			return // a leaf, such as a quantity
		}
		if spec, ok := reflect.TypeAssert[corev1.PodSpec](v); ok {
			v = reflect.ValueOf(withoutUnmountedProjections(spec))
		}
		for _, f := range FieldsOf(v.Type()) {
			walkField(table, v, f, typeRules[f.Name], path.Child(f.Name), report)
		}
	default: // walkField has already checked scalars
	}
}

// withoutUnmountedProjections hides the projected volumes that no container mounts. They are never set up, so they may ask for a
// token, as those of many charts do.
func withoutUnmountedProjections(spec corev1.PodSpec) corev1.PodSpec {
	spec.Volumes = slices.Clone(spec.Volumes)
	for i := range spec.Volumes {
		if v := &spec.Volumes[i]; v.Projected != nil && !pod.UsesVolume(&spec, v) {
			v.Projected = nil
		}
	}
	return spec
}

func walkField(table map[string]Rules, parent reflect.Value, f Field, r Rule, path *field.Path, report func(*field.Path, Rule)) {
	value := parent.FieldByIndex(f.index)
	if IsUnset(value) {
		return
	}
	if list, ok := reflect.TypeAssert[corev1.ResourceList](value); ok && r.Level == Supported && f.Name != "capacity" {
		for name := range list {
			switch _, huge := pod.HugePageSize(name); {
			case huge, pod.ExtendedResource(name):
			case name == corev1.ResourceCPU, name == corev1.ResourceMemory, name == corev1.ResourceEphemeralStorage:
			default:
				report(path.Key(string(name)), Rule{Level: Rejected, Reason: UnsupportedResources})
			}
		}
		return
	}
	if r.Level == Supported {
		walk(table, value, path, report)
		return
	}
	if r.accepts.matches != nil && r.accepts.matches(parent, value) {
		return
	}
	report(path, r)
}

// IsUnset reports whether a field is zero or empty.
func IsUnset(v reflect.Value) bool {
	if v.Kind() == reflect.Slice || v.Kind() == reflect.Map {
		return v.Len() == 0
	}
	return v.IsZero()
}
