package podmanager

import (
	"cmp"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// An orphan is a pod that the runtime has and the state file does not, for example because the agent crashed before it
// stored the pod. adopt.go adopts or deletes it.

// trackOrphan tracks a pod without a worker as an orphan.
func (t *Table) trackOrphan(e RuntimeStatusChanged) {
	mayBeRemoved := t.RuntimeListed || t.removedBeforeListing.Has(e.UID)
	switch {
	case t.Instances[e.UID] != nil:
		// Its worker gets the change from the PLEG.
	case isAbsent(e.Observed):
		delete(t.orphans, e.UID)
	case mayBeRemoved && !e.Observed.TakenAt.After(t.lastRemoval):
		// The observation may show a pod that was removed since, even at the same clock reading. The next relist decides.
	default:
		t.orphans[e.UID] = e.Observed
	}
}

// isAbsent reports whether the runtime has no sandbox and no container of a pod.
func isAbsent(o pod.Observation) bool { return len(o.Sandboxes) == 0 && len(o.Containers) == 0 }

// HasOrphans reports whether the runtime has pods that are neither adopted nor deleted yet.
func (t *Table) HasOrphans() bool { return len(t.orphans) > 0 }

// AnyOrphan reports whether some orphan matches.
func (t *Table) AnyOrphan(matches func(pod.Observation) bool) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(t.orphans)), matches)
}

func (t *Table) takeOrphan(uid types.UID) pod.Observation {
	o := t.orphans[uid]
	delete(t.orphans, uid)
	return o
}

// hasName reports whether the runtime's labels give a pod this name.
func hasName(o pod.Observation, key pod.ObjectKey) bool {
	id, known := o.Identity()
	return known && pod.ScopedKey(identityPod(id)) == key
}

// activity ranks a pod by its containers: 2 if some container may be running, 1 if it has only other containers, or else 0.
func activity(o pod.Observation) int {
	if slices.ContainsFunc(o.Containers, pod.Container.Live) {
		return 2
	}
	return min(1, len(o.Containers))
}

// orphansOf returns the orphans with a pod name: the most active first, then the newest first. Age alone would mislead, because the
// clock may have been set back, and a sandbox that a crashed agent requested can appear later than its working replacement.
func (t *Table) orphansOf(key pod.ObjectKey) []types.UID {
	var uids []types.UID
	for uid, o := range t.orphans {
		if hasName(o, key) {
			uids = append(uids, uid)
		}
	}
	slices.SortFunc(uids, func(a, b types.UID) int {
		x := t.orphans[a]
		y := t.orphans[b]
		_, newestX := sandboxTimes(x)
		_, newestY := sandboxTimes(y)
		return cmp.Or(cmp.Compare(activity(y), activity(x)), newestY.Compare(newestX), cmp.Compare(a, b))
	})
	return uids
}

// RunsAsOrphan reports whether an orphan with the name of p is running, and whether it has the spec and images of p.
func (t *Table) RunsAsOrphan(p *corev1.Pod) (runs, same bool) {
	uids := t.orphansOf(pod.ScopedKey(p))
	if len(uids) == 0 {
		return false, false
	}
	o := t.orphans[uids[0]]
	if !slices.ContainsFunc(o.Containers, pod.Container.Live) {
		return false, false
	}
	for c := range pod.Containers(&p.Spec) {
		if observed, found := o.Latest(c.Name); found && observed.Image != c.Image {
			return true, false
		}
	}
	id, _ := o.Identity()
	return true, pod.SameHash(id.Spec, pod.SpecHash(p))
}

// adoptable reports whether an orphan with this name may be adopted later. declared is whether its source declares the
// pod. If a live instance exists, the orphan is a duplicate (INV-4).
func (t *Table) adoptable(key pod.ObjectKey, declared bool) bool {
	e := t.Entries[key]
	if e == nil {
		return declared
	}
	desired := declared || e.Desired != nil
	hasLiveInstance := e.Active != nil && !e.Active.Deleting
	return desired && !hasLiveInstance
}
