package podmanager

import (
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
)

// completedRollout is a SidecarSet whose rollout is complete. Planning visits every pod, so it is skipped until the sets, the
// node or one of the set's pods change.
type completedRollout struct {
	sidecarset.Decision
	pods nameSet
	view *SidecarSetView // nil until it is published
}

func isRolloutComplete(d sidecarset.Decision) bool {
	return d.Progress.State == sidecarset.StateUpdated && d.Status.UpdatedPods >= d.Status.MatchedPods &&
		!d.UsedHotUpgradeVersion && len(d.PodUpdates)+len(d.PodsToRefresh) == 0 && d.WakeAt.IsZero()
}

func (s *sidecars) cacheCompletedRollout(name string, d sidecarset.Decision) {
	completed := &completedRollout{Decision: d, pods: nameSet{}}
	for key, e := range s.pods.entries {
		if s.affectsPod(name, e) {
			completed.pods[key] = true
		}
	}
	s.completed[name] = completed
}

// invalidateChanged drops the cached decisions of the sets whose pods have changed.
func (s *sidecars) invalidateChanged() {
	for _, key := range s.pods.toRollOut.take() {
		for name, completed := range s.completed {
			if e := s.pods.entries[key]; completed.pods[key] || e != nil && s.affectsPod(name, e) {
				delete(s.completed, name)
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
