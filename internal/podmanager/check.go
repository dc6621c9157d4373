package podmanager

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
	"nodelet.dev/nodelet/internal/podmanager/workload"
)

// CheckCaches recomputes what the Manager maintains incrementally, and returns an error for a difference that is not
// queued for an update. published is the result of all Publish and PublishPod effects. It is meant for tests.
func (m *Manager) CheckCaches(published map[pod.ObjectKey]PodProgress) error {
	for key, e := range m.pods.entries {
		if what := m.staleField(key, e); what != "" {
			return fmt.Errorf("pod %s: stale %s", key, what)
		}
		if p, found := published[key]; !m.pods.toPublish[key] && (found != e.isBarePod() || found && p != e.progress(m.node.ConfigHash)) {
			return fmt.Errorf("pod %s: stale progress %+v", key, p)
		}
	}
	for key := range published {
		if m.pods.entries[key] == nil && !m.pods.toPublish[key] {
			return fmt.Errorf("pod %s: published after its removal", key)
		}
	}
	return errors.Join(m.workloads.checkCaches(), m.sidecars.checkCaches(m.now))
}

func (m *Manager) staleField(key pod.ObjectKey, e *entry) string {
	switch {
	case e.indexed.owner != e.owner() || e.indexed.pod != e.activePod() || m.pods.pendingWork[key] != e.hasPendingWork():
		return "index"
	case m.pods.toReconcile[key]:
	case e.desired != nil && m.sources.noLongerDeclares(e.desired):
		return "desired pod"
	default:
		for _, set := range m.sources.latest {
			if pods := set.pods[key]; len(pods) > 0 && (e.desired == nil || pod.Source(e.desired) == set.Source && e.desired != pods[0]) {
				return "desired version"
			}
		}
	}
	return ""
}

func (w *workloads) checkCaches() error {
	suffixes := workload.PodNameSuffixes(slices.Collect(maps.Keys(w.plans)), w.ownedPods)
	for key, p := range w.plans {
		switch {
		case p.object != w.sources.workload(key) || p.podNameSuffix != suffixes[key]:
			return fmt.Errorf("%s: stale manifest or suffix", key)
		case !w.pods.toPlan[key] && !maps.Equal(w.ownedPods[key], w.currentOwnedPods(key)):
			return fmt.Errorf("%s: stale members", key)
		}
	}
	return nil
}

func (s *sidecars) checkCaches(now pod.Timestamp) error {
	s.invalidateChanged()
	for name, completed := range s.completed {
		d := sidecarset.Decide(s.rolloutInput(name, s.find(name), now))
		if !isRolloutComplete(d) || d.Progress != completed.Progress ||
			!reflect.DeepEqual(d.Status, completed.Status) || !reflect.DeepEqual(d.PodStatuses, completed.PodStatuses) {
			return fmt.Errorf("SidecarSet %s: stale decision %+v, want %+v", name, completed.Decision, d)
		}
	}
	return nil
}
