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

// allowSandboxes lets the recovered pods start unless another instance of them is running, or they wait for the cluster.
func (t *Table) allowSandboxes(from *Sources) (out []Effect) {
	if !t.RuntimeListed {
		return nil
	}
	for _, uid := range slices.Sorted(maps.Keys(t.sandboxBlocked)) {
		instance := t.Instances[uid]
		if instance != nil && t.hasOtherInstance(instance, from.isSourceSynced(instance.Desired)) {
			continue
		}
		if instance != nil && t.clusterWait.delays(instance.Pod, from) {
			continue
		}
		delete(t.sandboxBlocked, uid)
		if instance != nil {
			out = append(out, UpdateWorker{UID: uid, AllowSandbox: true})
		}
	}
	return out
}

// hasOtherInstance reports whether another instance of a pod is running. Until its source has synced, any unknown pod
// may be its replacement under a new name.
func (t *Table) hasOtherInstance(instance *Instance, sourceSynced bool) bool {
	for _, o := range t.orphans {
		mayBeSamePod := !sourceSynced || hasName(o, instance.Key)
		if mayBeSamePod && o.Live() {
			return true
		}
	}
	return slices.ContainsFunc(t.Entries[instance.Key].Terminating, func(other *Instance) bool { return !other.IsStopped() })
}

// correctCheckpoints updates the pod checkpoints that the initial relist shows to be outdated.
func (m *Manager) correctCheckpoints(listing map[types.UID]pod.Observation) {
	for key, e := range m.Pods.Entries {
		awaitsStart := e.Active == nil && e.Desired != nil
		if awaitsStart && pod.FromWorkload(e.Desired) && len(m.Pods.orphansOf(key)) > 0 {
			e.setDesired(nil) // its revision was chosen without knowing the running pods
		}
	}
	for _, instance := range m.Pods.Live() {
		if !instance.Key.Cluster && m.correctCheckpoint(instance, listing) {
			m.Sources.storedOutdated.Insert(pod.Source(instance.Desired))
			m.agenda.record(StoredStateOutdated)
		}
	}
}

// correctCheckpoint updates a pod that was replaced or updated in place after its last checkpoint, and reports whether it
// did.
func (m *Manager) correctCheckpoint(instance *Instance, listing map[types.UID]pod.Observation) bool {
	e := m.Pods.Entries[instance.Key]
	runs := func(uid types.UID) bool { return slices.ContainsFunc(listing[uid].Containers, pod.Container.Live) }
	wasReplaced := !runs(instance.Pod.UID) && slices.ContainsFunc(m.Pods.orphansOf(instance.Key), runs)
	if wasReplaced { // the running pod is adopted instead
		e.setDesired(nil)
		m.agenda.watcher.PodSuperseded(instance.Desired)
		m.Emit(m.suspensions.forgetEviction(instance.Key)...)
		m.Emit(instance.delete("Replaced")...)
		return true
	}

	stored := m.Pods.sandboxBlocked[instance.Pod.UID]
	updated := withLaterImages(stored, listing[instance.Pod.UID])
	if updated == nil {
		return false
	}
	if !pod.SameImages(instance.Desired, stored.Submitted) {
		return false // a source has already delivered other images, which take precedence
	}
	if err := m.updateTo(instance, updated, instance.Sidecars); err != nil {
		return false
	}
	if instance.HasOwner() || !m.Sources.isSourceSynced(updated) {
		e.setDesired(updated)
	}
	return true
}

// withLaterImages returns the stored pod with the images of in-place updates that followed its checkpoint, or nil if
// there are none. Reverting them could downgrade a database.
func withLaterImages(stored pod.Instance, o pod.Observation) (out *corev1.Pod) {
	for c := range pod.Containers(&stored.Submitted.Spec) {
		observed, found := o.Latest(c.Name)
		applied, kind := pod.Find(&stored.Pod.Spec, c.Name)
		started := found && observed.State != pod.StateCreated
		swappable := applied != nil && kind != pod.KindInit && !pod.Injected(applied)
		if !started || !swappable {
			continue
		}
		afterCheckpoint := observed.Attempt >= stored.Record.Container(c.Name).Attempts
		if afterCheckpoint && !pod.SameHash(observed.Hash, pod.ContainerHash(applied)) {
			out = cmp.Or(out, stored.Submitted.DeepCopy())
			later, _ := pod.Find(&out.Spec, c.Name)
			later.Image = observed.Image
		}
	}
	return out
}
