package store

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// Object is a stored API object in its encoded form.
type Object struct {
	Kind   string               `json:"-"`
	Key    types.NamespacedName `json:"-"`
	Origin string               `json:"origin"`
	Raw    []byte               `json:"raw"`
}

// Objects returns all objects of a kind, ordered by namespace and name.
func (s *Store) Objects(kind string) ([]Object, error) {
	values, err := s.all(bucketObjects, kind)
	if err != nil {
		return nil, err
	}
	var objects []Object
	for _, key := range slices.Sorted(maps.Keys(values)) {
		o := Object{Kind: kind, Key: pod.ParseKey(key)}
		if err := json.Unmarshal(values[key], &o); err != nil {
			return nil, fmt.Errorf("cannot read %s %s: %w", kind, key, err)
		}
		o.Raw = maskOrigins(o.Raw)
		objects = append(objects, o)
	}
	return objects, nil
}

// ReplaceObjects replaces a source's stored objects of one kind, keyed by namespace/name. It writes only the differences.
func (s *Store) ReplaceObjects(kind, source string, objects map[string][]byte) error {
	stored, err := s.Objects(kind)
	if err != nil {
		return err
	}
	left := maps.Clone(objects)
	var gone []string
	for _, o := range stored {
		raw, wanted := objects[o.Key.String()]
		switch {
		case wanted && o.Origin == source && bytes.Equal(raw, o.Raw):
			delete(left, o.Key.String())
		case !wanted && o.Origin == source:
			gone = append(gone, o.Key.String())
		}
	}
	return s.changeObjects(kind, source, left, gone)
}

// UpdateObjects is ReplaceObjects for a caller that knows the difference: it reads only the objects to put.
func (s *Store) UpdateObjects(kind, source string, put map[string][]byte, drop []string) error {
	put = maps.Clone(put)
	maps.DeleteFunc(put, func(key string, raw []byte) bool {
		var o Object
		text, err := s.get(location{bucketObjects, kind, key})
		return err == nil && json.Unmarshal(text, &o) == nil && o.Origin == source && bytes.Equal(raw, o.Raw)
	})
	return s.changeObjects(kind, source, put, drop)
}

const kindEvent = "Event"

// LoadEvents returns the stored events by key.
func (s *Store) LoadEvents() (map[string][]byte, error) {
	all, err := s.LoadEntries(kindEvent)
	for key, raw := range all {
		all[key] = maskEvent(raw)
	}
	return all, err
}

// SaveEvents stores and deletes events in one commit.
func (s *Store) SaveEvents(put map[string][]byte, drop []string) error {
	return s.SaveEntries(kindEvent, put, drop)
}

// LoadEntries returns the entries of one kind by key. An entry holds state that the agent itself persists, as opposed to
// an API object from a source.
func (s *Store) LoadEntries(kind string) (map[string][]byte, error) {
	entries, err := s.all(bucketObjects, kind)
	for key, text := range entries {
		var o Object
		if err := json.Unmarshal(text, &o); err != nil {
			return nil, fmt.Errorf("cannot read %s %s: %w", kind, key, err)
		}
		entries[key] = maskOrigins(o.Raw)
	}
	return entries, err
}

// SaveEntries stores and deletes entries of one kind in one commit.
func (s *Store) SaveEntries(kind string, put map[string][]byte, drop []string) error {
	return s.changeObjects(kind, "", put, drop)
}

// PutEntry stores one entry, as JSON.
func (s *Store) PutEntry(kind, key string, entry any) error {
	text, err := json.Marshal(entry)
	if err != nil {
		return fmt.Errorf("cannot encode %s %s for the state file: %w", kind, key, err)
	}
	return s.SaveEntries(kind, map[string][]byte{key: text}, nil)
}

func (s *Store) changeObjects(kind, origin string, put map[string][]byte, drop []string) error {
	values := map[location][]byte{}
	for _, key := range drop {
		values[location{bucketObjects, kind, key}] = nil
	}
	for key, raw := range put {
		text, err := json.Marshal(Object{Origin: origin, Raw: raw})
		if err != nil {
			return fmt.Errorf("cannot encode %s %s: %w", kind, key, err)
		}
		values[location{bucketObjects, kind, key}] = text
	}
	if len(values) == 0 {
		return nil
	}
	return s.put(values)
}
