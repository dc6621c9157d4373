package podmanager

import (
	"iter"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/internal/pod"
)

// PodLookup is the state of a pod name.
type PodLookup struct {
	// Desired is the pod as declared, or nil.
	Desired *corev1.Pod
	// Terminated means that the pod succeeded or failed, and Stopped that a command suspended it.
	Terminated, Stopped bool
}

// Find returns the state of a pod name. A local pod takes precedence over a cluster pod.
func (m *Manager) Find(name types.NamespacedName) PodLookup {
	key := m.Pods.KeyForName(name)
	e := m.Pods.Entries[key]
	if e == nil {
		return PodLookup{}
	}
	_, stopped := m.suspensions.stopped[key]
	return PodLookup{Desired: e.Desired, Terminated: e.Active != nil && e.Active.Terminated(), Stopped: stopped}
}

// HasPod reports whether a pod has a worker, or runs without one.
func (m *Manager) HasPod(uid types.UID) bool {
	_, orphan := m.Pods.orphans[uid]
	return orphan || m.Pods.Instances[uid] != nil
}

// PodUIDs returns the UIDs for which HasPod is true.
func (m *Manager) PodUIDs() iter.Seq[types.UID] {
	uids := slices.AppendSeq(slices.Collect(maps.Keys(m.Pods.Instances)), maps.Keys(m.Pods.orphans))
	return slices.Values(uids)
}

// Running returns the names of the pods that may have running containers.
func (m *Manager) Running() []types.NamespacedName { return m.Pods.running() }

// Suspended reports whether the whole node is suspended for the given reason.
func (m *Manager) Suspended(reason string) bool {
	return slices.ContainsFunc(m.suspensions.nodeWide, func(n *nodeSuspension) bool { return n.waiting.Reason == reason })
}

// SourceSnapshots returns the latest snapshot of each source, and whether the initial relist has completed.
func (m *Manager) SourceSnapshots() (snapshots []objects.Set, listed bool) {
	for _, snapshot := range m.Sources.Sorted() {
		if !m.Sources.AwaitsFirstSync(snapshot.Source) {
			snapshots = append(snapshots, snapshot.Set)
		}
	}
	return snapshots, m.Pods.RuntimeListed
}

// Workload returns a declared workload, or nil.
func (m *Manager) Workload(key apps.Key) apps.Object { return m.Sources.Workload(key) }

// Evictable returns the pods that could be evicted, which excludes static pods.
func (m *Manager) Evictable() []*corev1.Pod {
	if !m.Pods.RuntimeListed {
		return nil
	}
	var out []*corev1.Pod
	for _, instance := range m.Pods.Live() {
		if instance.evictable() && !m.Node.isStatic(instance.Pod) {
			out = append(out, instance.Pod)
		}
	}
	return out
}

// MayEvict reports whether a pod is still evictable.
func (m *Manager) MayEvict(p *corev1.Pod) bool {
	instance := m.Pods.Instances[p.UID]
	return instance != nil && m.Pods.Entries[instance.Key].Active == instance && instance.evictable()
}

// AllStopped reports whether all of the pods have stopped.
func (m *Manager) AllStopped(pods []*corev1.Pod) bool {
	return !slices.ContainsFunc(pods, func(p *corev1.Pod) bool {
		e := m.Pods.Entries[pod.ScopedKey(p)]
		return e != nil && !e.isStopped()
	})
}

// Eviction returns why a pod was evicted.
func (m *Manager) Eviction(key types.NamespacedName) (why Eviction, evicted bool) {
	why, evicted = m.suspensions.evicted[m.Pods.KeyForName(key)]
	return why, evicted
}

// NextEvictedToResume returns the next evicted pod to resume: one whose hold period has elapsed and that the node
// admits again. current is the evicted instance, or nil if it is gone.
func (m *Manager) NextEvictedToResume(
	now pod.Timestamp, hold time.Duration,
) (key types.NamespacedName, why Eviction, current *corev1.Pod, found bool) {
	var waiting []eviction.Evicted
	for _, key := range SortedKeys(m.suspensions.evicted) {
		e := m.Pods.Entries[key]
		resumable := e != nil && e.Desired != nil && e.isStopped()
		if !resumable || key.Cluster { // an evicted cluster pod fails
			continue
		}
		why := m.suspensions.evicted[key]
		p := m.Node.withClasses(e.Desired)
		if e.Active != nil {
			p = e.Active.Pod
		}
		waiting = append(waiting, eviction.Evicted{Pod: p, Signal: why.Signal, At: why.At, Backoff: why.Backoff})
	}
	next, found := eviction.NextToRestore(waiting, m.Node.pressures, now, hold)
	if !found {
		return key, why, nil, false
	}
	key = pod.KeyOf(next.Pod)
	why = m.suspensions.evicted[pod.ScopedKey(next.Pod)]
	if instance := m.Pods.ActiveInstance(pod.ScopedKey(next.Pod)); instance != nil && instance.Pod.UID == why.UID {
		current = instance.Pod
	}
	return key, why, current, true
}

// EvictedPodsWithVolumes returns the evicted, stopped pods whose emptyDir volumes still use the resource of a signal.
func (m *Manager) EvictedPodsWithVolumes(s eviction.Signal) []*corev1.Pod {
	var out []*corev1.Pod
	for _, key := range SortedKeys(m.suspensions.evicted) {
		why := m.suspensions.evicted[key]
		if why.Emptied || why.Signal.Condition() != s.Condition() {
			continue
		}
		instance := m.Pods.ActiveInstance(key)
		stoppedByEviction := instance != nil && instance.Pod.UID == why.UID && instance.IsStopped()
		if stoppedByEviction && len(eviction.ReclaimableVolumes(instance.Pod, s)) > 0 {
			out = append(out, instance.Pod)
		}
	}
	return out
}
