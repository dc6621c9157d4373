package podmanager

import (
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
)

// restingSet is a SidecarSet whose rollout is complete. Deciding visits every pod, so it is skipped until the sets, the
// node or one of the set's pods change.
type restingSet struct {
	sidecarset.Decision
	pods nameSet
	view *SidecarSetView // nil until it is published
}

func atRest(d sidecarset.Decision) bool {
	return d.Progress.State == sidecarset.StateUpdated && d.Status.UpdatedPods >= d.Status.MatchedPods &&
		!d.Numbered && len(d.Moves)+len(d.Inspect) == 0 && d.WakeAt.IsZero()
}

func (s *sidecars) rest(name string, d sidecarset.Decision) {
	rest := &restingSet{Decision: d, pods: nameSet{}}
	for key, e := range s.pods.entries {
		if s.concerns(name, e) {
			rest.pods[key] = true
		}
	}
	s.resting[name] = rest
}

// wakeChanged ends the rest of the sets whose pods have changed.
func (s *sidecars) wakeChanged() {
	for _, key := range s.pods.toRollOut.take() {
		for name, rest := range s.resting {
			if e := s.pods.entries[key]; rest.pods[key] || e != nil && s.concerns(name, e) {
				delete(s.resting, name)
			}
		}
	}
}

// concerns reports whether a pod has a set that is in force, or matches it.
func (s *sidecars) concerns(name string, e *entry) bool {
	set := s.find(name)
	if c := e.active; c != nil {
		if _, has := c.sidecars[name]; has || sidecarset.Matches(set, c.desired, s.node.Namespaces) {
			return true
		}
	}
	return e.desired != nil && sidecarset.Matches(set, e.desired, s.node.Namespaces)
}
