package podmanager

import (
	"cmp"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// The state file can be older than the runtime's pods, for example after it was restored from a backup. A stored pod
// therefore creates no sandbox and updates no container in place until its checkpoint has been compared with the
// runtime, and no other pod of its name can be writing to its claims (INV-4).

// allowSandboxes lets the recovered pods start unless another instance of them is running.
func (t *podTable) allowSandboxes(from *sources) (out []Effect) {
	if !t.runtimeListed {
		return nil
	}
	for _, uid := range slices.Sorted(maps.Keys(t.sandboxBlocked)) {
		c := t.instances[uid]
		if c != nil && t.hasOtherInstance(c, from.isSourceSynced(c.desired)) {
			continue
		}
		delete(t.sandboxBlocked, uid)
		if c != nil {
			out = append(out, UpdateWorker{UID: uid, AllowSandbox: true})
		}
	}
	return out
}

// hasOtherInstance reports whether another instance of a pod is running. Until its source has synced, any unknown pod
// may be its replacement under a new name.
func (t *podTable) hasOtherInstance(c *podInstance, sourceSynced bool) bool {
	for _, o := range t.orphans {
		if id, known := o.Identity(); o.Live() && (!sourceSynced || known && pod.ScopedKey(identityPod(id)) == c.key) {
			return true
		}
	}
	return slices.ContainsFunc(t.entries[c.key].terminating, func(other *podInstance) bool { return !other.isStopped() })
}

// correctCheckpoints updates the pod checkpoints that the initial relist shows to be outdated.
func (m *Manager) correctCheckpoints(listing map[types.UID]pod.Observation) {
	corrected := len(m.pods.orphans) > 0 && len(m.workloads.states) > 0
	for key, e := range m.pods.entries {
		if e.active == nil && e.desired != nil && pod.FromWorkload(e.desired) && len(m.pods.orphansOf(key)) > 0 {
			e.desired = nil // its revision was chosen without knowing the running pods
		}
	}
	for _, c := range m.pods.live() {
		if !c.key.Cluster && m.correctCheckpoint(c, listing) {
			corrected = true
		}
	}
	m.pods.reindexAll()
	if corrected {
		m.workloads.invalidateAll()
		m.syncDesiredPods()
	}
}

// correctCheckpoint updates a pod that was replaced or updated in place after its last checkpoint, and reports whether it
// did.
func (m *Manager) correctCheckpoint(c *podInstance, listing map[types.UID]pod.Observation) bool {
	e, stored := m.pods.entries[c.key], m.pods.sandboxBlocked[c.pod.UID]
	runs := func(uid types.UID) bool { return slices.ContainsFunc(listing[uid].Containers, pod.Container.Live) }
	if !runs(c.pod.UID) && slices.ContainsFunc(m.pods.orphansOf(c.key), runs) { // the running pod is adopted instead
		e.desired = nil
		m.workloads.forgetRollout(c.desired)
		m.emit(m.suspensions.forgetEviction(c.key)...)
		m.emit(c.delete("Replaced")...)
		return true
	}
	updated := withLaterImages(stored, listing[c.pod.UID])
	if updated == nil || !pod.SameImages(c.desired, stored.Submitted) || m.updateTo(c, updated, c.sidecars) != nil {
		return false
	}
	if c.hasOwner() || !m.sources.isSourceSynced(updated) {
		e.desired = updated
	}
	return true
}

// withLaterImages returns the stored pod with the images of in-place updates that followed its checkpoint, or nil if
// there are none. Reverting them could downgrade a database.
func withLaterImages(stored pod.Instance, o pod.Observation) (out *corev1.Pod) {
	for c := range pod.Containers(&stored.Submitted.Spec) {
		observed, found := o.Latest(c.Name)
		applied, kind := pod.Find(&stored.Pod.Spec, c.Name)
		if !found || applied == nil || kind == pod.KindInit || pod.Injected(applied) || observed.State == pod.StateCreated {
			continue
		}
		if observed.Attempt >= stored.Record.Container(c.Name).Attempts && !pod.SameHash(observed.Hash, pod.ContainerHash(applied)) {
			out = cmp.Or(out, stored.Submitted.DeepCopy())
			later, _ := pod.Find(&out.Spec, c.Name)
			later.Image = observed.Image
		}
	}
	return out
}
