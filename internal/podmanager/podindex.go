package podmanager

import (
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/apis/rbac"
	"nodelet.dev/nodelet/internal/pod"
)

// podIndex lets an event visit only the pods that it concerns. Code that changes an entry or its active instance must
// call [podTable.reindex] afterwards. The simulator verifies that with [Manager.CheckCaches].
type podIndex struct {
	byOwner            map[apps.Key]nameSet
	byReferencedObject map[objects.Ref]nameSet // active instances, by the objects and the ServiceAccount that they reference
	// pendingWork has the entries that wait for admission, an update or a resize.
	pendingWork nameSet

	// These queues collect changes until their consumer takes them.
	toReconcile, toPublish, toRollOut nameSet
	toPlan                            map[apps.Key]bool
}

// indexKeys holds the values under which an entry is currently indexed.
type indexKeys struct {
	owner apps.Key // zero for a bare pod
	pod   *corev1.Pod
	refs  []objects.Ref // of pod
}

type nameSet map[pod.ObjectKey]bool

// take empties the set and returns its sorted names.
func (s *nameSet) take() []pod.ObjectKey {
	keys := sortedKeys(*s)
	*s = nameSet{} // a cleared map keeps its size, and is slow to iterate
	return keys
}

func newPodIndex() podIndex {
	return podIndex{
		byOwner: map[apps.Key]nameSet{}, byReferencedObject: map[objects.Ref]nameSet{}, pendingWork: nameSet{},
		toReconcile: nameSet{}, toPublish: nameSet{}, toRollOut: nameSet{}, toPlan: map[apps.Key]bool{},
	}
}

// reindex records that a pod's entry has changed.
func (t *podTable) reindex(key pod.ObjectKey) {
	e := t.entries[key]
	if e == nil {
		return
	}
	t.toReconcile[key], t.toPublish[key], t.toRollOut[key] = true, true, true
	if e.hasPendingWork() {
		t.pendingWork[key] = true
	} else {
		delete(t.pendingWork, key)
	}
	if before := e.indexed.owner; before != (apps.Key{}) {
		t.toPlan[before] = true
		removeName(t.byOwner, before, key)
	}
	if e.indexed.owner = e.owner(); e.indexed.owner != (apps.Key{}) {
		t.toPlan[e.indexed.owner] = true
		addName(t.byOwner, e.indexed.owner, key)
	}
	if p := e.activePod(); p != e.indexed.pod {
		for _, ref := range e.indexed.refs {
			removeName(t.byReferencedObject, ref, key)
		}
		e.indexed.pod, e.indexed.refs = p, referencesOf(p)
		for _, ref := range e.indexed.refs {
			addName(t.byReferencedObject, ref, key)
		}
	}
}

func (t *podTable) reindexAll() {
	for key := range t.entries {
		t.reindex(key)
	}
}

func addName[K comparable](index map[K]nameSet, at K, key pod.ObjectKey) {
	if index[at] == nil {
		index[at] = nameSet{}
	}
	index[at][key] = true
}

func removeName[K comparable](index map[K]nameSet, at K, key pod.ObjectKey) {
	if delete(index[at], key); len(index[at]) == 0 {
		delete(index, at)
	}
}

func referencesOf(p *corev1.Pod) []objects.Ref {
	if p == nil {
		return nil
	}
	return append(objects.ReferencesOf(p), objects.Ref{Kind: apis.KindServiceAccount, NamespacedName: rbac.AccountOf(p.Namespace, &p.Spec)})
}

func (e *entry) activePod() *corev1.Pod {
	if e.active == nil {
		return nil
	}
	return e.active.pod
}

// lastDesired returns the desired pod, or else the version that the active instance has. It may be nil.
func (e *entry) lastDesired() *corev1.Pod {
	if e.desired == nil && e.active != nil {
		return e.active.desired
	}
	return e.desired
}

// owner returns the local workload that the entry belongs to, or the zero key.
func (e *entry) owner() apps.Key {
	if p := e.lastDesired(); p != nil && !pod.FromCluster(p) {
		if owner, owned := apps.OwnerOf(p); owned {
			return owner
		}
	}
	return apps.Key{}
}

func (e *entry) hasPendingWork() bool {
	c := e.active
	if c == nil {
		return e.desired != nil
	}
	return !c.deleting && (c.releasesResources || c.update.blockedBy != nil || len(c.update.images) > 0 || c.needsResize())
}

// liveByKeys returns the active, non-deleting instances for the given keys, in the same order.
func (t *podTable) liveByKeys(keys []pod.ObjectKey) (out []*podInstance) {
	for _, key := range keys {
		if c := t.activeInstance(key); c != nil && !c.deleting {
			out = append(out, c)
		}
	}
	return out
}

// liveWithPendingWork returns the live instances that wait for admission, an update or a resize, sorted by name.
func (t *podTable) liveWithPendingWork() []*podInstance {
	return t.liveByKeys(sortedKeys(t.pendingWork))
}
