package pleg

import (
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// Listing holds the sandbox and container states of all pods. Other details may be missing.
type Listing map[types.UID]PodStatus

// podOf returns the pod that has the container or sandbox with this ID, or "". Few events lack a UID, so a linear search is fast enough.
func (l Listing) podOf(id string) types.UID {
	for uid, status := range l {
		_, found := status.ByID(id)
		if found || slices.ContainsFunc(status.Sandboxes, func(s pod.Sandbox) bool { return s.ID == id }) {
			return uid
		}
	}
	return ""
}

// Diff returns the sorted UIDs of the pods whose states changed between two listings.
func Diff(old, current Listing) []types.UID {
	var changed []types.UID
	for uid, status := range current {
		if statesDiffer(old[uid], status) {
			changed = append(changed, uid)
		}
	}
	for uid, status := range old {
		if _, exists := current[uid]; !exists && statesDiffer(status, PodStatus{}) {
			changed = append(changed, uid)
		}
	}
	slices.Sort(changed)
	return changed
}

// statesDiffer reports whether a container or sandbox of a pod is new, gone or in another state.
func statesDiffer(old, current PodStatus) bool { return !maps.Equal(old.States(), current.States()) }
