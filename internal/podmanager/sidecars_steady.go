package podmanager

import (
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
)

// steadySet is a SidecarSet whose rollout is complete. Planning visits every pod, so it is skipped until the sets, the
// node or one of the set's pods change.
type steadySet struct {
	sidecarset.Decision
	pods nameSet
	view *SidecarSetView // nil until it is published
}

func isSteady(d sidecarset.Decision) bool {
	return d.Progress.State == sidecarset.StateUpdated && d.Status.UpdatedPods >= d.Status.MatchedPods &&
		!d.UsedSlotVersion && len(d.PodUpdates)+len(d.Inspect) == 0 && d.WakeAt.IsZero()
}

func (s *sidecars) markSteady(name string, d sidecarset.Decision) {
	steady := &steadySet{Decision: d, pods: nameSet{}}
	for key, e := range s.pods.entries {
		if s.affectsPod(name, e) {
			steady.pods[key] = true
		}
	}
	s.steady[name] = steady
}

// invalidateChanged drops the cached decisions of the sets whose pods have changed.
func (s *sidecars) invalidateChanged() {
	for _, key := range s.pods.toRollOut.take() {
		for name, steady := range s.steady {
			if e := s.pods.entries[key]; steady.pods[key] || e != nil && s.affectsPod(name, e) {
				delete(s.steady, name)
			}
		}
	}
}

// affectsPod reports whether an active set is injected into a pod or matches it.
func (s *sidecars) affectsPod(name string, e *entry) bool {
	set := s.find(name)
	if c := e.active; c != nil {
		if _, has := c.sidecars[name]; has || sidecarset.Matches(set, c.desired, s.node.Namespaces) {
			return true
		}
	}
	return e.desired != nil && sidecarset.Matches(set, e.desired, s.node.Namespaces)
}
