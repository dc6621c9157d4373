package apis

import (
	"fmt"
	"reflect"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/spelling"
)

// How a field is supported, in the words of Explain.
const (
	SupportHonoured = "honoured"
	SupportRejected = "rejected"
	SupportNone     = "without meaning"
)

// FieldSupport is what nodelet does with one field.
type FieldSupport struct {
	Kind string `json:"kind"`
	// Field is its path below the kind, with [] behind what is a list.
	Field string `json:"field"`
	// Support is one of the Support constants.
	Support string `json:"support"`
	// Reason says why a field is rejected or without meaning, or of one that is
	// honoured what of it is not, or differs from Kubernetes.
	Reason string `json:"reason,omitempty"`
	// Accepts are the values that pass although the field is rejected, or that are
	// not told of although it is without meaning.
	Accepts string `json:"accepts,omitempty"`
}

// Explain returns what nodelet does with the fields of a kind, or with one field
// and those below it: KIND or KIND.field.field, as kubectl explain takes it.
// Without a path it is all fields of all kinds. The order is that of the API.
func Explain(path string) ([]FieldSupport, error) {
	var all []FieldSupport
	if path == "" {
		for _, k := range kinds {
			all = append(all, k.explain()...)
		}
		return all, nil
	}
	name, rest, _ := strings.Cut(path, ".")
	k, err := kindCalled(name)
	if err != nil {
		return nil, err
	}
	all = k.explain()
	if rest == "" {
		return all, nil
	}
	rest = strings.ReplaceAll(rest, "[]", "")
	if below, is := strings.CutPrefix(rest, k.template+"."); is && k.template != "" {
		return Explain(KindPod + "." + below)
	}
	return k.at(all, rest)
}

func kindCalled(name string) (kind, error) {
	if k := findKind(name); k.name != "" {
		return k, nil
	}
	names := Kinds()
	err := fmt.Errorf("cannot explain %q: the kinds are %s", name, strings.Join(names, ", "))
	if near := spelling.Nearest(name, names); near != "" {
		err = fmt.Errorf("%w; did you mean %s?", err, near)
	}
	return kind{}, err
}

func (k kind) typ() reflect.Type { return reflect.TypeOf(k.object).Elem() }

// explain returns all fields of a kind.
func (k kind) explain() []FieldSupport {
	var all []FieldSupport
	table := supportTable()
	var elsewhere rules // what is otherwise than the table says of a type that other kinds have, too
	if k.ofNode {
		elsewhere = ignores("a "+k.name+" is for the whole node", "metadata.namespace")
	}
	var visit func(t reflect.Type, path string)
	visit = func(t reflect.Type, path string) {
		for _, f := range fieldsOf(t) {
			r, inner := table[tableName(t)][f.name], f.t
			at := strings.TrimPrefix(path+"."+f.name, ".")
			if other, is := elsewhere[at]; is {
				r = other
			}
			if inner.Kind() == reflect.Slice && inner.Elem().Kind() != reflect.Uint8 {
				inner, at = inner.Elem(), at+"[]"
			}
			if inner.Kind() == reflect.Pointer {
				inner = inner.Elem()
			}
			if at == k.template {
				all = append(all, k.templateRow(r))
				continue
			}
			all = append(all, k.row(at, f.t, r))
			if _, known := table[tableName(inner)]; known && r.support == honoured {
				visit(inner, at) // what is not in the table is a leaf, such as a quantity
			}
		}
	}
	visit(k.typ(), "")
	return all
}

// templateRow stands for all fields of a pod template.
func (k kind) templateRow(r rule) FieldSupport {
	row := FieldSupport{Kind: k.name, Field: k.template, Support: SupportHonoured, Reason: "its fields are those of a Pod"}
	if r.reason != "" && k.name != "CronJob" { // the rule is a Job's, but the template of a run never changes
		row.Reason += "; " + r.reason
	}
	return row
}

// row is what the table says of one field.
func (k kind) row(path string, t reflect.Type, r rule) FieldSupport {
	row := FieldSupport{Kind: k.name, Field: path, Support: SupportHonoured, Reason: r.reason, Accepts: r.accepts.what}
	switch r.support {
	case honoured:
		if t == reflect.TypeFor[corev1.ResourceList]() && k.name != KindPersistentVolume {
			row.Reason = otherResources + " are rejected"
		}
	case refused:
		row.Support, row.Reason = SupportRejected, "not supported yet: "+r.reason
	case pointless:
		row.Support = SupportNone
	}
	return row
}

// at returns the field at a path and those below it. What is below a field that
// is not honoured shares its lot.
func (k kind) at(all []FieldSupport, path string) ([]FieldSupport, error) {
	var found []FieldSupport
	for _, row := range all {
		field := strings.ReplaceAll(row.Field, "[]", "")
		switch {
		case field == path || strings.HasPrefix(field, path+"."):
			found = append(found, row)
		case row.Support != SupportHonoured && strings.HasPrefix(path, field+".") && existing(k.typ(), path) != nil:
			return []FieldSupport{row}, nil
		}
	}
	if found != nil {
		return found, nil
	}
	return nil, k.unknown(path)
}

// unknown says which step of a path is wrong.
func (k kind) unknown(path string) error {
	parent, missing := "", path
	for {
		step, rest, more := strings.Cut(missing, ".")
		next := strings.TrimPrefix(parent+"."+step, ".")
		if !more || step == "" || existing(k.typ(), next) == nil {
			missing = step
			break
		}
		parent, missing = next, rest
	}
	whose := k.name
	if parent != "" {
		whose += "." + parent
	}
	err := fmt.Errorf("cannot explain %s.%s: %s has no field %q", k.name, path, whose, missing)
	if near := spelling.Nearest(missing, jsonNames(existing(k.typ(), parent))); near != "" {
		err = fmt.Errorf("%w; did you mean %s?", err, near)
	}
	return err
}

// existing returns the type of the field at a path without indices, nil when there
// is none. Lists and pointers are seen through.
func existing(t reflect.Type, path string) reflect.Type {
	for path != "" {
		step, rest, _ := strings.Cut(path, ".")
		if t.Kind() != reflect.Struct || step == "" {
			return nil
		}
		child, ok := childType(t, step)
		if !ok {
			return nil
		}
		for t = child; t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice; {
			t = t.Elem()
		}
		path = rest
	}
	return t
}
