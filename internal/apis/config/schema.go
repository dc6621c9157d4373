package config

import (
	_ "embed" // the fields of KubeletConfiguration
	"reflect"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// kind is the type of a field.
type kind uint8

const (
	kindString   kind = iota
	kindInt           // 32 bits
	kindFloat         // a number such as 0.9
	kindBool          // true or false
	kindDuration      // such as 1m30s
	kindList
	kindObject  // fixed field names
	kindMapping // arbitrary keys
	kindAny     // not validated
)

// description describes the kind for error messages.
func (k kind) description() string {
	switch k {
	case kindString:
		return "a string"
	case kindInt:
		return "a whole number"
	case kindFloat:
		return "a number"
	case kindBool:
		return "true or false"
	case kindDuration:
		return "a duration, such as 20s"
	case kindList:
		return "a list"
	case kindObject, kindMapping:
		return "a mapping"
	case kindAny:
	}
	return "anything"
}

// schema describes the type of a field and its children.
type schema struct {
	kind   kind
	names  []string // field names in declaration order
	fields map[string]*schema
	item   *schema // of a list or mapping
	// isSecret means that the value may be a token, which no error may quote. isHeader marks the values of one HTTP header.
	isSecret, isHeader bool
	// zeroTurnsOff marks a duration or a size that may be written as a plain 0.
	zeroTurnsOff bool
}

func (s *schema) add(name string, field *schema) {
	if s.fields == nil {
		s.fields = map[string]*schema{}
	}
	if s.fields[name] == nil {
		s.names = append(s.names, name)
	}
	s.fields[name] = field
}

// at returns the schema of a dotted path, or nil.
func (s *schema) at(path string) *schema {
	if path == "" {
		return s
	}
	for name := range strings.SplitSeq(path, ".") {
		if s == nil {
			return nil
		}
		s = s.fields[name]
	}
	return s
}

// configSchema returns the schema of a NodeletConfiguration without apiVersion and kind.
func configSchema() *schema {
	root := schemaOf(reflect.TypeFor[Configuration]())
	for _, s := range new(Configuration).urlSettings() {
		headers := root.fields[s.field+headerSuffix]
		for _, secret := range []*schema{root.fields[s.field], headers, headers.item, headers.item.item} {
			secret.isSecret = true
		}
		headers.item.isHeader = true
	}
	root.fields["keptLogsMaxAge"].zeroTurnsOff, root.fields["keptLogsMaxSize"].zeroTurnsOff = true, true
	return root
}

// schemaOf derives a schema from a type's JSON tags.
func schemaOf(t reflect.Type) *schema {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t == reflect.TypeFor[metav1.Duration]() {
		return &schema{kind: kindDuration}
	}
	switch t.Kind() {
	case reflect.String:
		return &schema{kind: kindString}
	case reflect.Int32:
		return &schema{kind: kindInt}
	case reflect.Float64:
		return &schema{kind: kindFloat}
	case reflect.Bool:
		return &schema{kind: kindBool}
	case reflect.Slice:
		return &schema{kind: kindList, item: schemaOf(t.Elem())}
	case reflect.Map:
		return &schema{kind: kindMapping, item: schemaOf(t.Elem())}
	case reflect.Struct:
		s := &schema{kind: kindObject}
		for f := range t.Fields() {
			if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "" {
				s.add(name, schemaOf(f.Type))
			}
		}
		return s
	default:
		panic("config: no schema for " + t.String())
	}
}

// kubeletFields lists the field paths of KubeletConfiguration, one per line; [] marks a list.
// A test compares it with the upstream type, which is not imported here because
// its dependencies would enlarge the binary.
//
//go:embed kubelet_fields.txt
var kubeletFields string

// kubeletSchema returns the schema of a KubeletConfiguration. Its leaves are untyped.
func kubeletSchema() *schema {
	root := &schema{kind: kindObject}
	for path := range strings.Lines(kubeletFields) {
		at := root
		for name := range strings.SplitSeq(strings.TrimSpace(path), ".") {
			name, list := strings.CutSuffix(name, "[]")
			next := at.fields[name]
			switch {
			case next == nil && list:
				next = &schema{kind: kindList, item: &schema{kind: kindAny}}
			case next == nil:
				next = &schema{kind: kindAny}
			}
			at.kind = kindObject
			at.add(name, next)
			at = next
			if list {
				at = next.item
			}
		}
	}
	return root
}
