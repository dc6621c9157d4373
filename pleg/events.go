package pleg

import (
	"cmp"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// Kind says what happened to a container or sandbox.
type Kind uint8

// The kinds of events.
const (
	Started Kind = iota + 1 // it runs now
	Died                    // it ended, or vanished before it was seen to end
	Removed                 // the runtime does not know it any more
	Changed                 // it went into a state that says little: created or unknown
)

// String returns the kind as a word.
func (k Kind) String() string {
	switch k {
	case Started:
		return "started"
	case Died:
		return "died"
	case Removed:
		return "removed"
	case Changed:
		return "changed"
	}
	return "nothing"
}

// Event is one difference between two listings.
type Event struct {
	UID  types.UID
	ID   string // of the container or sandbox
	Name string // of the container; empty for a sandbox
	Kind Kind
}

// DiffPod compares two observations of one pod. The events are sorted by ID.
func DiffPod(uid types.UID, old, now pod.Observation) []Event {
	before, after := old.States(), now.States()
	var events []Event
	for id, a := range after {
		b, known := before[id]
		if known && b == a {
			continue
		}
		if kind := appeared(a); kind != 0 {
			events = append(events, Event{UID: uid, ID: id, Name: nameOf(now, id), Kind: kind})
		}
	}
	for id, b := range before {
		if _, still := after[id]; still {
			continue
		}
		if b != pod.StateExited {
			events = append(events, Event{UID: uid, ID: id, Name: nameOf(old, id), Kind: Died})
		}
		events = append(events, Event{UID: uid, ID: id, Name: nameOf(old, id), Kind: Removed})
	}
	slices.SortFunc(events, func(a, b Event) int {
		return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Kind, b.Kind))
	})
	return events
}

func appeared(s pod.State) Kind {
	switch s {
	case pod.StateRunning:
		return Started
	case pod.StateExited:
		return Died
	case pod.StateCreated, pod.StateUnknown:
		return Changed
	}
	return 0
}

// nameOf returns the name of a container, empty for a sandbox.
func nameOf(o pod.Observation, id string) string {
	c, _ := o.ByID(id)
	return c.Name
}
