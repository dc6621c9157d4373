package kubeclient

import (
	"encoding/json"
	"fmt"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"
)

// MergePatch returns the JSON merge patch from current to desired: lists are replaced, and removed fields are nil.
func MergePatch[T any](current, desired T) (map[string]any, error) {
	from, err := json.Marshal(current)
	if err != nil {
		return nil, fmt.Errorf("cannot encode the current object: %w", err)
	}
	to, err := json.Marshal(desired)
	if err != nil {
		return nil, fmt.Errorf("cannot encode the desired object: %w", err)
	}
	patch, err := jsonpatch.CreateMergePatch(from, to)
	if err != nil {
		return nil, fmt.Errorf("cannot compare: %w", err)
	}
	fields := map[string]any{}
	return fields, json.Unmarshal(patch, &fields)
}

// ReplaceList marks a list in a strategic merge patch for replacement. The API server would otherwise merge items by a
// key that may be duplicated or may have changed.
func ReplaceList(fields map[string]any, name string) {
	if list, ok := fields[name].([]any); ok {
		fields[name] = append(list, map[string]any{"$patch": "replace"})
	}
}
