package controller

import (
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/podmanager"
)

// completedRollout caches the last decision of a SidecarSet whose rollout is complete. A decision visits every pod of the node.
// Without this cache, a change to any pod would make every set visit all pods again.
type completedRollout struct {
	sidecarset.Decision
	pods podKeys         // the pods that had the set or matched it at the time of the decision
	view *SidecarSetView // the set's cached status; nil until the status is first published
}

func isRolloutComplete(d sidecarset.Decision) bool {
	allUpdated := d.Progress.State == sidecarset.StateUpdated && d.Status.UpdatedPods >= d.Status.MatchedPods
	acts := d.UsedHotUpgradeVersion || len(d.PodUpdates) > 0
	return allUpdated && !acts && len(d.PodsToRefresh) == 0
}

func (s *sidecars) rememberCompletedRollout(name string, d sidecarset.Decision) {
	completed := &completedRollout{Decision: d, pods: podKeys{}}
	for key, e := range s.pods.Entries {
		if s.affectsPod(name, e) {
			completed.pods.Insert(key)
		}
	}
	s.completed[name] = completed
}

// discardOutdated allows blocked updates to be retried, and discards cached decisions, if their inputs have changed. A cached
// decision whose inputs do not change stays valid until its WakeAt.
func (s *sidecars) discardOutdated() {
	if s.changes.take(stepUnblockSidecars) {
		s.unblock()
	}
	if s.changes.take(stepPlanAllSidecarSets) {
		clear(s.completed)
	}
	for key := range podmanager.TakeAll(&s.changes.toRollOut) {
		e := s.pods.Entries[key]
		for name, completed := range s.completed {
			affectedNow := e != nil && s.affectsPod(name, e)
			if affectedNow || completed.pods.Has(key) {
				delete(s.completed, name)
			}
		}
	}
}

// affectsPod reports whether an active set is injected into a pod or matches it.
func (s *sidecars) affectsPod(name string, e *podmanager.Entry) bool {
	set := s.find(name)
	if instance := e.Active; instance != nil {
		if _, injected := instance.Sidecars[name]; injected || injection.Matches(set, instance.Desired, s.node.Namespaces) {
			return true
		}
	}
	return e.Desired != nil && injection.Matches(set, e.Desired, s.node.Namespaces)
}
