package podmanager

import (
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// The state file can be older than the runtime's pods, for example after it was restored from a backup. A stored pod is
// therefore held: it creates no sandbox until no other instance of it can be writing to its claims (INV-4).

// release lets the held pods start that have no rival.
func (t *podTable) release(from *sources) (out []Effect) {
	if !t.listed {
		return nil
	}
	for _, uid := range slices.Sorted(maps.Keys(t.held)) {
		c := t.instances[uid]
		if c != nil && t.hasRival(c, from.decided(c.desired)) {
			continue
		}
		delete(t.held, uid)
		if c != nil {
			out = append(out, Release{uid})
		}
	}
	return out
}

// hasRival reports whether another instance of a name is running. Until the source has confirmed the name, any unknown
// pod may be its renamed successor.
func (t *podTable) hasRival(c *instance, confirmed bool) bool {
	for _, o := range t.orphans {
		if id, known := o.Identity(); o.Live() && (!confirmed || known && pod.ScopedKey(identityPod(id)) == c.key) {
			return true
		}
	}
	return slices.ContainsFunc(t.entries[c.key].terminating, func(other *instance) bool { return !other.down() })
}

// outdatedRecords returns the stored pods that do not run although a pod of their name does.
func (t *podTable) outdatedRecords(listing map[types.UID]pod.Observation) (out []*instance) {
	runs := func(uid types.UID) bool { return slices.ContainsFunc(listing[uid].Containers, pod.Container.Live) }
	for _, c := range t.live() {
		if !c.key.Cluster && !runs(c.pod.UID) && slices.ContainsFunc(t.orphansOf(c.key), runs) {
			out = append(out, c)
		}
	}
	return out
}
