package controller

import (
	"bytes"
	"encoding/json"
	"fmt"

	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/controller/workload"
)

// storedCollection tracks which entries of a collection in the state file are up to date. A rollout saves its state before it
// acts on that state, because a restarted agent must find every revision that a pod runs, and the result of every Job whose pods
// are gone.
//
// The owner calls put and drop as its state changes, emits the result of beginSave, and passes the outcome to finishSave. Changes
// that could not be saved stay unsaved, and are part of the next save.
type storedCollection struct {
	desired map[string][]byte
	saved   map[string][]byte
	unsaved sets.Set[string]  // the names whose desired and saved values differ
	saving  map[string][]byte // the save in progress, with nil for a deletion; nil if there is none
	failed  bool              // the last save failed
}

func newStoredCollection() *storedCollection {
	return &storedCollection{desired: map[string][]byte{}, saved: map[string][]byte{}, unsaved: sets.New[string]()}
}

// encodeState returns the stored form of a value.
func encodeState[T workload.State | sidecarset.Revision](name string, value T) []byte {
	raw, err := json.Marshal(value)
	if err != nil {
		panic(fmt.Sprintf("cannot encode the state of %s: %v", name, err)) // a bug in the types
	}
	return raw
}

// load adds an entry that was read from the state file.
func (c *storedCollection) load(name string, raw []byte) {
	c.desired[name] = raw
	c.saved[name] = raw
}

func (c *storedCollection) put(name string, raw []byte) {
	putOrDelete(c.desired, name, raw)
	c.compare(name)
}

func (c *storedCollection) drop(name string) { c.put(name, nil) }

// revert discards the unsaved change of an entry.
func (c *storedCollection) revert(name string) { c.put(name, c.saved[name]) }

// replaceAll replaces the whole collection with the given entries.
func (c *storedCollection) replaceAll(entries map[string][]byte) {
	for name := range c.desired {
		if entries[name] == nil {
			c.drop(name)
		}
	}
	for name, raw := range entries {
		c.put(name, raw)
	}
}

func (c *storedCollection) compare(name string) {
	if bytes.Equal(c.desired[name], c.saved[name]) {
		c.unsaved.Delete(name)
		putOrDelete(c.desired, name, c.saved[name]) // keeps one copy in memory
	} else {
		c.unsaved.Insert(name)
	}
}

func (c *storedCollection) hasUnsaved() bool { return len(c.unsaved) > 0 }

// skipSave records that nothing needs saving. If the last save has failed, the change that could not be saved must have been
// reverted since. skipSave then clears the failure, and returns true.
func (c *storedCollection) skipSave() (endedFailure bool) {
	endedFailure = c.failed
	c.failed = false
	return endedFailure
}

// isSaving reports whether a save awaits its result. Only one is in progress at a time.
func (c *storedCollection) isSaving() bool { return c.saving != nil }

// beginSave returns the unsaved changes.
func (c *storedCollection) beginSave() (put map[string][]byte, drop []string) {
	c.saving = map[string][]byte{}
	put = map[string][]byte{}
	for _, name := range sets.List(c.unsaved) {
		raw := c.desired[name]
		c.saving[name] = raw
		if raw == nil {
			drop = append(drop, name)
		} else {
			put[name] = raw
		}
	}
	return put, drop
}

// finishSave records the result of beginSave.
func (c *storedCollection) finishSave(err error) {
	c.failed = err != nil
	if !c.failed {
		for name, raw := range c.saving {
			putOrDelete(c.saved, name, raw)
			c.compare(name)
		}
	}
	c.saving = nil
}

func putOrDelete(entries map[string][]byte, name string, raw []byte) {
	if raw == nil {
		delete(entries, name)
	} else {
		entries[name] = raw
	}
}
