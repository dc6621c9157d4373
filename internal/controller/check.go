package controller

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// CheckCaches recomputes what the pod manager and the controllers maintain incrementally, and returns an error if a cached value
// is stale. See [podmanager.Manager.CheckCaches] for the argument. It is meant for tests.
func (m *Manager) CheckCaches(published map[pod.ObjectKey]podmanager.PodProgress) error {
	if err := m.pods.CheckCaches(published); err != nil {
		return err
	}
	return errors.Join(m.planner.checkCaches(), m.sidecars.checkCaches(m.now))
}

func (pl *planner) checkCaches() error {
	suffixes := workload.PodNameSuffixes(slices.Collect(maps.Keys(pl.plans)), pl.ownedPods)
	for key, p := range pl.plans {
		switch {
		case !p.isCommand && p.object != pl.sources.Workload(key), p.podNameSuffix != suffixes[key]:
			return fmt.Errorf("%s: stale manifest or suffix", key)
		case !pl.changes.owners.Has(key) && !workload.SamePods(pl.ownedPods[key], pl.currentOwnedPods(key)):
			return fmt.Errorf("%s: stale owned pods", key)
		}
	}
	return nil
}

func (s *sidecars) checkCaches(now pod.Timestamp) error {
	s.discardOutdated()
	for name, completed := range s.completed {
		if completed.WakeAt.Reached(now) {
			continue
		}
		fresh := sidecarset.Decide(s.rolloutInput(name, s.find(name), now))
		fresh.PodsToRefresh = nil // a step of the wall clock can make a pod seem to have become ready just now
		sameStatus := reflect.DeepEqual(fresh.Status, completed.Status) && reflect.DeepEqual(fresh.PodStatuses, completed.PodStatuses)
		if !isRolloutComplete(fresh) || fresh.Progress != completed.Progress || !sameStatus {
			return fmt.Errorf("SidecarSet %s: stale decision %+v, want %+v", name, completed.Decision, fresh)
		}
	}
	return nil
}
