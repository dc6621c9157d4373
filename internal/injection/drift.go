package injection

import (
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/pod"
)

// Drift describes how the sidecars of a running pod will keep differing from the sidecars of a new pod (fresh), or returns "".
// willUpdate reports whether the rollout of the named set brings the running pod to the new pod's revision.
func Drift(running, fresh pod.Sidecars, willUpdate func(set string) bool) string {
	for _, name := range sets.List(sets.KeySet(running).Union(sets.KeySet(fresh))) {
		old, had := running[name]
		injected, willHave := fresh[name]
		switch {
		case !had:
			return "SidecarSet " + name + " is injected now"
		case !willHave:
			return "SidecarSet " + name + " is no longer injected"
		case old.Revision.Name != injected.Revision.Name && !willUpdate(name):
			return "a new pod gets another revision of SidecarSet " + name
		}
	}
	return ""
}
