package apis

import (
	"fmt"
	"reflect"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/spelling"
)

// jsonField is a field of a Go struct under its JSON name.
type jsonField struct {
	name  string
	t     reflect.Type
	index []int
}

// podFields caches the fields of the largest pod types. Without it, reflection takes a third of the parse time.
var podFields = fieldTable( //nolint:gochecknoglobals // read-only
	reflect.TypeFor[corev1.Pod](), reflect.TypeFor[metav1.ObjectMeta](), reflect.TypeFor[corev1.PodSpec](),
	reflect.TypeFor[corev1.Container](), reflect.TypeFor[corev1.Volume](),
)

func fieldTable(structs ...reflect.Type) map[reflect.Type][]jsonField {
	table := map[reflect.Type][]jsonField{}
	for _, t := range structs {
		table[t] = reflectFields(t)
	}
	return table
}

// fieldsOf lists the JSON fields of a struct type; embedded structs without a
// name of their own are flattened, as JSON does. Callers must not modify the result.
func fieldsOf(t reflect.Type) []jsonField {
	if fields, found := podFields[t]; found {
		return fields
	}
	return reflectFields(t)
}

func reflectFields(t reflect.Type) (fields []jsonField) {
	for i := range t.NumField() {
		f := t.Field(i)
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case name == "-" || !f.IsExported():
		case name == "" && f.Anonymous:
			for _, inner := range reflectFields(f.Type) {
				inner.index = append([]int{i}, inner.index...)
				fields = append(fields, inner)
			}
		case name == "":
			fields = append(fields, jsonField{name: f.Name, t: f.Type, index: []int{i}})
		default:
			fields = append(fields, jsonField{name: name, t: f.Type, index: []int{i}})
		}
	}
	return fields
}

// jsonNames returns the JSON names of the fields of a struct type.
func jsonNames(t reflect.Type) []string {
	if t == nil || t.Kind() != reflect.Struct {
		return nil
	}
	var names []string
	for _, f := range fieldsOf(t) {
		names = append(names, f.name)
	}
	return names
}

func join(prefix, path string) string {
	switch {
	case prefix == "":
		return path
	case path == "":
		return prefix
	}
	return prefix + "." + path
}

// unknownField returns the error message for an unknown field, with a suggestion if possible.
func unknownField(name string, names []string) string {
	if suggestion := spelling.Nearest(name, names); suggestion != "" {
		return fmt.Sprintf("unknown field; did you mean %q?", suggestion)
	}
	return "unknown field"
}
