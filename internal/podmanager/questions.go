package podmanager

import (
	"iter"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// Found is what is known under a name.
type Found struct {
	// Desired is the pod as its author wrote it, nil when no source wants one.
	Desired *corev1.Pod
	// Ended says that it ran to its end, and Stopped that a command keeps it from running.
	Ended, Stopped bool
}

// Find returns what is known under a name.
func (m *Manager) Find(key types.NamespacedName) Found {
	e := m.entries[key]
	if e == nil {
		return Found{}
	}
	_, stopped := m.suspensions.stopped[key]
	return Found{Desired: e.desired, Ended: e.active != nil && e.active.ended(), Stopped: stopped}
}

// Knows reports whether a pod has a worker, or runs without one.
func (m *Manager) Knows(uid types.UID) bool {
	_, orphan := m.orphans[uid]
	return orphan || m.instances[uid] != nil
}

// Known returns the UIDs of all pods that Knows knows.
func (m *Manager) Known() iter.Seq[types.UID] {
	uids := slices.AppendSeq(slices.Collect(maps.Keys(m.instances)), maps.Keys(m.orphans))
	return slices.Values(uids)
}

// Workload returns a workload of a source, nil when there is none of that name.
func (m *Manager) Workload(key apps.Key) apps.Object {
	for _, name := range slices.Sorted(maps.Keys(m.sources)) {
		for _, o := range m.sources[name].Workloads {
			if apps.KeyOf(o) == key {
				return o
			}
		}
	}
	return nil
}

// Delivered returns the newest sets of the sources that delivered, and whether the runtime was
// listed.
func (m *Manager) Delivered() (sets []objects.Set, listed bool) {
	for _, name := range slices.Sorted(maps.Keys(m.sources)) {
		set := m.sources[name]
		set.Pods = slices.Concat(set.Pods, set.made)
		sets = append(sets, set.Set)
	}
	return sets, m.listed
}
