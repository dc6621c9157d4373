package config

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
)

// Change is a field that differs between two configurations.
type Change struct {
	// Field is the path of a leaf.
	Field string
	// Old and New are the values as JSON, or empty if unset. Secrets are redacted.
	Old, New string
}

// Changes returns the fields that differ, in the order of their names.
func Changes(before, after Configuration) ([]Change, error) {
	nodeletSchema := configSchema()
	a, err := leafValues(before, nodeletSchema)
	if err != nil {
		return nil, err
	}
	b, err := leafValues(after, nodeletSchema)
	if err != nil {
		return nil, err
	}
	all := maps.Clone(a)
	maps.Copy(all, b)
	var out []Change
	for _, field := range slices.Sorted(maps.Keys(all)) {
		if a[field] == b[field] {
			continue
		}
		c := Change{Field: field, Old: a[field], New: b[field]}
		if slices.ContainsFunc(after.urlSettings(), func(s urlSetting) bool { return s.field == strings.TrimSuffix(field, headerSuffix) }) {
			c.Old, c.New = redact(c.Old), redact(c.New)
		}
		out = append(out, c)
	}
	return out, nil
}

func redact(text string) string {
	if text == "" {
		return ""
	}
	return redactedValue
}

// leafValues returns the values of a configuration as JSON. A mapping is one value.
func leafValues(c Configuration, nodeletSchema *schema) (map[string]string, error) {
	text, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	var top map[string]json.RawMessage
	if err := json.Unmarshal(text, &top); err != nil {
		return nil, err
	}
	out := map[string]string{}
	return out, flatten(out, "", top, nodeletSchema)
}

func flatten(out map[string]string, path string, fields map[string]json.RawMessage, s *schema) error {
	for name, raw := range fields {
		full := join(path, name)
		field := s.fields[name]
		if field == nil {
			continue // apiVersion and kind
		}
		if field.kind != kindObject {
			out[full] = string(raw)
			continue
		}
		var below map[string]json.RawMessage
		if err := json.Unmarshal(raw, &below); err != nil {
			return err
		}
		if err := flatten(out, full, below, field); err != nil {
			return err
		}
	}
	return nil
}
