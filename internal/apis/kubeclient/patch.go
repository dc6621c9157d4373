package kubeclient

import (
	"encoding/json"
	"fmt"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"
)

// Difference returns the fields by which a wanted value differs from the one that there is, as a merge patch has them:
// lists as a whole, and nil for what is to go. Both are of the same type.
func Difference[T any](has, wanted T) (map[string]any, error) {
	from, err := json.Marshal(has)
	if err != nil {
		return nil, fmt.Errorf("cannot encode what there is: %w", err)
	}
	to, err := json.Marshal(wanted)
	if err != nil {
		return nil, fmt.Errorf("cannot encode what is wanted: %w", err)
	}
	patch, err := jsonpatch.CreateMergePatch(from, to)
	if err != nil {
		return nil, fmt.Errorf("cannot compare: %w", err)
	}
	fields := map[string]any{}
	return fields, json.Unmarshal(patch, &fields)
}

// ReplaceList has a strategic merge patch replace a list that is among its fields. The API server would merge the items
// with those that it has, by a key that two of them can have in common, or that one has changed.
func ReplaceList(fields map[string]any, name string) {
	if list, ok := fields[name].([]any); ok {
		fields[name] = append(list, map[string]any{"$patch": "replace"})
	}
}
