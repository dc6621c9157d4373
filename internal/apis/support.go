package apis

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// support is the level of support for a field.
type support uint8

const (
	fieldSupported support = iota // implemented as Kubernetes documents it
	fieldRejected                 // not implemented; an object that sets it is invalid
	fieldIgnored                  // has no effect on a single node
)

// rule is the support table's entry for one field.
type rule struct {
	support support
	// reason explains why a field is rejected or ignored.
	reason string
	// accepts exempts certain values of a rejected or ignored field, such as the API server's defaults.
	accepts valueFilter
	// clusterOnly is set if the field is supported in cluster pods and rejected in others.
	clusterOnly bool
	// warns is set if an ignored field always changes behavior in a cluster.
	warns bool
}

// valueFilter selects field values. The zero value selects none.
type valueFilter struct {
	// description describes the values for users.
	description string
	// matches receives the enclosing struct and the field's value.
	matches func(parent, value reflect.Value) bool
}

// rules is keyed by JSON field name.
type rules map[string]rule

// Unsupported returns an error for each unsupported field that a pod sets. Default values are accepted, so the pod may
// or may not be defaulted.
func Unsupported(p *corev1.Pod) field.ErrorList {
	if pod.FromCluster(p) {
		return rejectedFields(reflect.ValueOf(p), func(r rule) bool { return !r.clusterOnly })
	}
	return unsupported(reflect.ValueOf(p))
}

func unsupported(object reflect.Value) field.ErrorList {
	return rejectedFields(object, func(rule) bool { return true })
}

// rejectedFields returns an error for each rejected field whose rule applies.
func rejectedFields(object reflect.Value, applies func(rule) bool) field.ErrorList {
	var errs field.ErrorList
	walk(supportTable(), object, nil, func(path *field.Path, r rule) {
		if r.support == fieldRejected && applies(r) {
			errs = append(errs, field.Forbidden(path, "not supported yet: "+r.reason))
		}
	})
	return errs
}

// NoEffectMessages returns a message for each field that is set but has no effect on a single node.
func NoEffectMessages(object runtime.Object) []string {
	var messages []string
	walk(supportTable(), reflect.ValueOf(object), nil, func(path *field.Path, r rule) {
		if r.support == fieldIgnored {
			messages = append(messages, fmt.Sprintf("%s has no effect: %s", path, r.reason))
		}
	})
	switch o := object.(type) {
	case *corev1.Pod:
		messages = append(messages, envVarsWithoutEffect(o)...)
	case *kruise.SidecarSet:
		messages = append(messages, envVarsWithoutEffect(SidecarSetAsPod(o))...)
	}
	return messages
}

// ReasonUnknownAnnotation is the reason of the warning about a misspelled or misplaced annotation.
const ReasonUnknownAnnotation = "UnknownAnnotation"

// IgnoredField is a field that an object sets and nodelet ignores.
type IgnoredField struct {
	Field   string
	Reason  string // ReasonNeedsCluster, ReasonWithoutEffect or ReasonUnknownAnnotation
	Message string
}

// IgnoredFields returns what to report when a manifest is read. Harmless fields of pods, pod templates
// and SidecarSets are left out: the agent reports those with NoEffectMessages when it uses them.
func IgnoredFields(object runtime.Object) []IgnoredField {
	var out []IgnoredField
	k := kindNamed(KindOf(object))
	walk(supportTable(), reflect.ValueOf(object), nil, func(path *field.Path, r rule) {
		switch at := path.String(); {
		case r.support != fieldIgnored:
		case r.warns:
			out = append(out, IgnoredField{at, ReasonNeedsCluster, at + " is ignored and needs a cluster: " + r.reason})
		case k.name != KindPod && k.name != KindSidecarSet && !strings.HasPrefix(at, k.template+"."):
			out = append(out, IgnoredField{at, ReasonWithoutEffect, at + " has no effect: " + r.reason})
		}
	})
	if s, ok := object.(*corev1.Service); ok {
		out = append(out, ignoredServiceFields(s)...)
	}
	if set, ok := object.(*kruise.SidecarSet); ok {
		for _, key := range kruise.UnknownAnnotations(set) {
			at := field.NewPath("metadata", "annotations").Key(key).String()
			out = append(out, IgnoredField{at, ReasonUnknownAnnotation, at + " has no effect on a SidecarSet; see nodelet help sidecars"})
		}
	}
	return append(out, ignoredAnnotations(object)...)
}

// unsupportedResources describes the unsupported resource names.
const unsupportedResources = "resources other than cpu, memory, ephemeral-storage, hugepages and extended resources"

// walk visits every field that is set, and reports the rejected and ignored ones.
func walk(table map[string]rules, v reflect.Value, path *field.Path, report func(*field.Path, rule)) {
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
		typeRules, ok := table[tableName(v.Type())]
		if !ok {
			return // a leaf, such as a quantity
		}
		if spec, ok := reflect.TypeAssert[corev1.PodSpec](v); ok {
			v = reflect.ValueOf(withoutUnmountedProjections(spec))
		}
		for _, f := range fieldsOf(v.Type()) {
			walkField(table, v, f, typeRules[f.name], path.Child(f.name), report)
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

func walkField(table map[string]rules, parent reflect.Value, f jsonField, r rule, path *field.Path, report func(*field.Path, rule)) {
	value := parent.FieldByIndex(f.index)
	if isUnset(value) {
		return
	}
	if list, ok := reflect.TypeAssert[corev1.ResourceList](value); ok && r.support == fieldSupported && f.name != "capacity" {
		for name := range list {
			switch _, huge := pod.HugePageSize(name); {
			case huge, pod.ExtendedResource(name):
			case name == corev1.ResourceCPU, name == corev1.ResourceMemory, name == corev1.ResourceEphemeralStorage:
			default:
				report(path.Key(string(name)), rule{support: fieldRejected, reason: unsupportedResources})
			}
		}
		return
	}
	if r.support == fieldSupported {
		walk(table, value, path, report)
		return
	}
	if r.accepts.matches != nil && r.accepts.matches(parent, value) {
		return
	}
	report(path, r)
}

// tableName returns a type's key in the support table. SidecarSet types get a prefix, because their names collide with
// core types.
func tableName(t reflect.Type) string {
	if t.PkgPath() == reflect.TypeFor[kruise.SidecarSet]().PkgPath() {
		return "kruise." + t.Name()
	}
	return t.Name()
}

// isUnset reports whether a field is zero or empty.
func isUnset(v reflect.Value) bool {
	if v.Kind() == reflect.Slice || v.Kind() == reflect.Map {
		return v.Len() == 0
	}
	return v.IsZero()
}

// onlyValues accepts the given values of a string, a pointer to one, or a bool.
func onlyValues(values ...string) valueFilter {
	return valueFilter{strings.Join(values, ", "), func(_, v reflect.Value) bool {
		if v.Kind() == reflect.Pointer {
			v = v.Elem()
		}
		return slices.Contains(values, fmt.Sprint(v.Interface()))
	}}
}
