package config

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// value is a piece of a configuration with its origin: a scalar, a list, or an
// object when fields is not nil.
type value struct {
	origin Origin
	scalar any // string, int32 or bool
	list   []*value
	isList bool
	fields map[string]*value
	null   bool // resets the field to its default
}

func object(origin Origin) *value { return &value{origin: origin, fields: map[string]*value{}} }

// field returns a field of an object, or an empty value if it is unset.
func (v *value) field(name string) *value { return cmp.Or(v.fields[name], &value{}) }

// text returns the value if it is a string, and otherwise "".
func (v *value) text() string {
	s, _ := v.scalar.(string)
	return s
}

// merge applies patch to base as a JSON merge patch (RFC 7386): mappings are merged, other values are replaced, and
// null deletes a field.
func merge(base, patch *value) *value {
	if base == nil || base.fields == nil || patch.fields == nil {
		if patch.fields == nil {
			return patch
		}
		base = object(patch.origin) // merging into an empty object drops the nulls
	}
	out := object(patch.origin)
	maps.Copy(out.fields, base.fields)
	for name, field := range patch.fields {
		if field.null {
			delete(out.fields, name)
			continue
		}
		out.fields[name] = merge(out.fields[name], field)
	}
	return out
}

// plain converts the tree to maps, slices and scalars.
func (v *value) plain() any {
	switch {
	case v.fields != nil:
		out := map[string]any{}
		for name, field := range v.fields {
			out[name] = field.plain()
		}
		return out
	case v.isList:
		out := make([]any, 0, len(v.list))
		for _, item := range v.list {
			out = append(out, item.plain())
		}
		return out
	}
	return v.scalar
}

// set puts a value at a dotted path of objects.
func (v *value) set(path string, to *value) {
	name, rest, nested := strings.Cut(path, ".")
	if !nested {
		v.fields[name] = to
		return
	}
	if v.fields[name] == nil {
		v.fields[name] = object(to.origin)
	}
	v.fields[name].set(rest, to)
}

// find returns the value at a field path such as clusterDNS[1], or its nearest existing ancestor.
func (v *value) find(path string) *value {
	for _, name := range strings.FieldsFunc(path, func(r rune) bool { return strings.ContainsRune(".[]", r) }) {
		next := v.fields[name]
		if i, err := strconv.Atoi(name); err == nil && v.isList && i < len(v.list) {
			next = v.list[i]
		}
		if next == nil {
			break
		}
		v = next
	}
	return v
}

// forEachLeaf calls f for every scalar, list and empty mapping, in schema order.
func (v *value) forEachLeaf(s *schema, path string, f func(path string, leaf *value)) {
	if len(v.fields) == 0 {
		f(path, v)
		return
	}
	for _, name := range names(v, s) {
		item := s.item
		if s.kind == kindObject {
			item = s.fields[name]
		}
		v.fields[name].forEachLeaf(item, join(path, name), f)
	}
}

// names returns the fields that a value has, in the order of the schema.
func names(v *value, s *schema) []string {
	if s.kind == kindMapping {
		return slices.Sorted(maps.Keys(v.fields))
	}
	return slices.DeleteFunc(slices.Clone(s.names), func(name string) bool { return v.fields[name] == nil })
}

// join appends a name to a field path, quoting it if it would be ambiguous.
func join(path, name string) string {
	if name == "" || strings.ContainsAny(name, ".[]\" \n") {
		return fmt.Sprintf("%s[%q]", path, name)
	}
	if path == "" {
		return name
	}
	return path + "." + name
}

// defaults returns the tree of the defaults.
func defaults(s *schema, c Configuration) (*value, error) {
	text, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	d := decoder{kind: FromDefault, nodeletSchema: s}
	v := d.document(text)
	if len(d.errs) > 0 {
		return nil, Errors(d.errs)
	}
	return v, nil
}

// configuration converts the tree to a Configuration.
func (v *value) configuration() (Configuration, error) {
	var c Configuration
	text, err := json.Marshal(v.plain())
	if err != nil {
		return c, fmt.Errorf("cannot encode the merged configuration: %w", err)
	}
	if err := json.Unmarshal(text, &c); err != nil {
		return c, fmt.Errorf("cannot decode the merged configuration: %w", err)
	}
	c.APIVersion, c.Kind = APIVersion, Kind
	return c, nil
}
