package pleg

import (
	"cmp"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// Kind is the type of an [Event].
type Kind uint8

// The kinds of events.
const (
	Started Kind = iota + 1 // is running
	Died                    // exited, or was removed before its exit was observed
	Removed                 // no longer exists in the runtime
	Changed                 // entered the created or unknown state
)

// String returns the kind's name.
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

// Event is a state transition of a container or sandbox.
type Event struct {
	UID  types.UID
	ID   string // the ID of the container or sandbox
	Name string // the name of the container; empty for a sandbox
	Kind Kind
}

// DiffPod compares two statuses of one pod. The events are sorted by ID.
func DiffPod(uid types.UID, old, current PodStatus) []Event {
	before, after := old.States(), current.States()
	var events []Event
	for id, a := range after {
		b, known := before[id]
		if known && b == a {
			continue
		}
		if kind := kindOf(a); kind != 0 {
			events = append(events, Event{UID: uid, ID: id, Name: containerName(current, id), Kind: kind})
		}
	}
	for id, b := range before {
		if _, exists := after[id]; exists {
			continue
		}
		if b != pod.StateExited {
			events = append(events, Event{UID: uid, ID: id, Name: containerName(old, id), Kind: Died})
		}
		events = append(events, Event{UID: uid, ID: id, Name: containerName(old, id), Kind: Removed})
	}
	slices.SortFunc(events, func(a, b Event) int {
		return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Kind, b.Kind))
	})
	return events
}

func kindOf(s pod.State) Kind {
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

// containerName returns the name of a container, empty for a sandbox.
func containerName(o PodStatus, id string) string {
	c, _ := o.ByID(id)
	return c.Name
}
