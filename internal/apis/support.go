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

// support says what nodelet does with a field of a pod.
type support uint8

const (
	honoured  support = iota // done as Kubernetes documents it
	refused                  // not done; a pod that sets it is refused
	pointless                // has nothing to decide on a single node
)

// rule is what the table says about one field.
type rule struct {
	support support
	// reason says why a field is refused or pointless.
	reason string
	// accepts lets single values of a refused or pointless field pass, such as
	// those that the API server fills in.
	accepts acceptance
	// ofCluster says that the field is refused only without a cluster, which has what it takes.
	ofCluster bool
	// warns selects the values of a pointless field that would have changed behaviour in a cluster; nil for none.
	warns func(parent, value reflect.Value) bool
}

// acceptance is a choice of values. The zero value chooses none.
type acceptance struct {
	// what says in words which values pass.
	what string
	// passes gets the struct that holds the field, and the value.
	passes func(parent, value reflect.Value) bool
}

// rules is keyed by JSON field name.
type rules map[string]rule

// Unsupported returns, by field path, everything that the pod asks for and
// that nodelet does not do. Values that mean the same as leaving the field out
// pass, so it makes no difference whether the pod is defaulted.
func Unsupported(p *corev1.Pod) field.ErrorList {
	if pod.FromCluster(p) {
		return refusals(reflect.ValueOf(p), func(r rule) bool { return !r.ofCluster })
	}
	return unsupported(reflect.ValueOf(p))
}

func unsupported(object reflect.Value) field.ErrorList {
	return refusals(object, func(rule) bool { return true })
}

// refusals returns the fields that are refused by rules that count.
func refusals(object reflect.Value, counts func(rule) bool) field.ErrorList {
	var errs field.ErrorList
	walk(supportTable(), object, nil, func(path *field.Path, r rule) {
		if r.support == refused && counts(r) {
			errs = append(errs, field.Forbidden(path, "not supported yet: "+r.reason))
		}
	})
	return errs
}

// WithoutEffect returns, by field path, what a pod or another object sets and what
// cannot make a difference on a single node, each with the reason.
func WithoutEffect(object runtime.Object) []string {
	var notes []string
	walk(supportTable(), reflect.ValueOf(object), nil, func(path *field.Path, r rule) {
		if r.support == pointless {
			notes = append(notes, fmt.Sprintf("%s has no effect: %s", path, r.reason))
		}
	})
	switch o := object.(type) {
	case *corev1.Pod:
		notes = append(notes, variablesWithoutEffect(o)...)
	case *kruise.SidecarSet:
		notes = append(notes, variablesWithoutEffect(setAsPod(o))...)
	}
	return notes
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
// and SidecarSets are left out: the agent reports those with WithoutEffect when it uses them.
func IgnoredFields(object runtime.Object) []IgnoredField {
	var out []IgnoredField
	k := kindNamed(KindOf(object))
	walk(supportTable(), reflect.ValueOf(object), nil, func(path *field.Path, r rule) {
		switch at := path.String(); {
		case r.support != pointless:
		case r.warns != nil:
			out = append(out, IgnoredField{at, ReasonNeedsCluster, at + " is ignored and needs a cluster: " + r.reason})
		case k.name != KindPod && k.name != KindSidecarSet && !strings.HasPrefix(at, k.template+"."):
			out = append(out, IgnoredField{at, ReasonWithoutEffect, at + " has no effect: " + r.reason})
		}
	})
	if s, ok := object.(*corev1.Service); ok && s.Spec.IPFamilyPolicy == nil && len(s.Spec.IPFamilies) > 1 {
		out = append(out, IgnoredField{"spec.ipFamilies", ReasonNeedsCluster, "spec.ipFamilies is ignored and needs a cluster: " + ipv4Only})
	}
	if set, ok := object.(*kruise.SidecarSet); ok {
		for _, key := range kruise.UnknownAnnotations(set) {
			at := field.NewPath("metadata", "annotations").Key(key).String()
			out = append(out, IgnoredField{at, ReasonUnknownAnnotation, at + " has no effect on a SidecarSet; see nodelet help sidecars"})
		}
	}
	return out
}

// otherResources is why a resource is refused that is not in the list of those that
// are done.
const otherResources = "resources other than cpu, memory, ephemeral-storage, hugepages and extended resources"

// walk visits every field that is set, and reports those whose rule is not
// honoured.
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
		of, ok := table[tableName(v.Type())]
		if !ok {
			return // a leaf, such as a quantity
		}
		for _, f := range fieldsOf(v.Type()) {
			walkField(table, v, f, of[f.name], path.Child(f.name), report)
		}
	default: // scalars were judged with the field that holds them
	}
}

func walkField(table map[string]rules, parent reflect.Value, f jsonField, r rule, path *field.Path, report func(*field.Path, rule)) {
	value := parent.FieldByIndex(f.index)
	if unset(value) {
		return
	}
	if list, ok := reflect.TypeAssert[corev1.ResourceList](value); ok && r.support == honoured && f.name != "capacity" {
		for name := range list {
			switch _, huge := pod.HugePageSize(name); {
			case huge, pod.ExtendedResource(name):
			case name == corev1.ResourceCPU, name == corev1.ResourceMemory, name == corev1.ResourceEphemeralStorage:
			default:
				report(path.Key(string(name)), rule{support: refused, reason: otherResources})
			}
		}
		return
	}
	if r.support == honoured {
		walk(table, value, path, report)
		return
	}
	if r.accepts.passes != nil && r.accepts.passes(parent, value) {
		return
	}
	if r.warns != nil && !r.warns(parent, value) {
		r.warns = nil
	}
	report(path, r)
}

// tableName returns the name of a type in the table. A SidecarSet has types whose names
// those of pods have too.
func tableName(t reflect.Type) string {
	if t.PkgPath() == reflect.TypeFor[kruise.SidecarSet]().PkgPath() {
		return "kruise." + t.Name()
	}
	return t.Name()
}

// unset reports whether a field says nothing.
func unset(v reflect.Value) bool {
	if v.Kind() == reflect.Slice || v.Kind() == reflect.Map {
		return v.Len() == 0
	}
	return v.IsZero()
}

// only accepts the given values of a string, a pointer to one, or a bool.
func only(values ...string) acceptance {
	return acceptance{strings.Join(values, ", "), func(_, v reflect.Value) bool {
		if v.Kind() == reflect.Pointer {
			v = v.Elem()
		}
		return slices.Contains(values, fmt.Sprint(v.Interface()))
	}}
}

// eachOf accepts lists that hold nothing but the given values.
func eachOf(values ...string) acceptance {
	return acceptance{strings.Join(values, ", "), func(_, v reflect.Value) bool {
		for i := range v.Len() {
			if !slices.Contains(values, fmt.Sprint(v.Index(i).Interface())) {
				return false
			}
		}
		return true
	}}
}
