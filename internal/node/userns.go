package node

import (
	"fmt"
	"maps"
	"sync"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/store"
)

// reasonUserNamespace is the waiting reason of a pod for which no range can be allocated.
const reasonUserNamespace = "UserNamespacesNotSupported"

// userRangesKey is the store key for the allocated ranges.
const userRangesKey store.Value[map[types.UID]pod.IDRange] = "userns"

// UserRanges allocates host ID ranges to pods with user namespaces. It is safe for concurrent use.
type UserRanges struct {
	store          store.MetaStore
	subUID, subGID string

	// mu guards allocated and orders the writes to the store. It is held during a write so that no range is allocated
	// twice; few pods need one, so contention is low.
	mu        sync.Mutex
	allocated map[types.UID]pod.IDRange
	// loadErr is the error from loading the stored ranges. While it is set, allocation fails.
	loadErr error
}

// NewUserRanges loads the stored ranges.
func NewUserRanges(db store.MetaStore) *UserRanges {
	return loadUserRanges(db, "/etc/subuid", "/etc/subgid")
}

func loadUserRanges(db store.MetaStore, subUID, subGID string) *UserRanges {
	r := &UserRanges{store: db, subUID: subUID, subGID: subGID, allocated: map[types.UID]pod.IDRange{}}
	stored, err := userRangesKey.Load(db)
	maps.Copy(r.allocated, stored)
	r.loadErr = err
	return r
}

// Range returns the range of a pod, which is stable until Release. A new range is on disk before Range returns.
func (r *UserRanges) Range(p *corev1.Pod) (pod.IDRange, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if idRange, ok := r.allocated[p.UID]; ok {
		return idRange, nil
	}
	refuse := func(err error) (pod.IDRange, error) {
		return pod.IDRange{}, pod.Errorf(pod.ClassInvalid, reasonUserNamespace, "cannot map the users of pod %s: %w", pod.KeyOf(p), err)
	}
	if r.loadErr != nil {
		return refuse(r.loadErr)
	}
	pool, err := readIDPool(r.subUID, r.subGID)
	if err != nil {
		return refuse(err)
	}
	idRange, ok := pool.firstFree(r.overlapsAllocated)
	if !ok {
		return refuse(fmt.Errorf("all IDs in %s are allocated to other pods or host users", pool.bounds))
	}
	next := maps.Clone(r.allocated)
	next[p.UID] = idRange
	if err := r.write(next); err != nil {
		return refuse(err)
	}
	r.allocated = next
	return idRange, nil
}

func (r *UserRanges) overlapsAllocated(want pod.IDRange) bool {
	for _, other := range r.allocated {
		if want.Overlaps(other) {
			return true
		}
	}
	return false
}

// Release frees the range of a pod that has been removed completely.
func (r *UserRanges) Release(uid types.UID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, ok := r.allocated[uid]; !ok {
		return
	}
	next := maps.Clone(r.allocated)
	delete(next, uid)
	r.setRanges(next)
}

// Reconcile corrects the ranges with the runtime's pod statuses. A sandbox's ID range (Users) overrides the stored one.
// The ranges of pods that are neither in the runtime nor in the state file are freed.
func (r *UserRanges) Reconcile(pods map[types.UID]pod.Observation, hasCheckpoint func(types.UID) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	next := maps.Clone(r.allocated)
	for uid := range next {
		if _, inRuntime := pods[uid]; !inRuntime && !hasCheckpoint(uid) {
			delete(next, uid)
		}
	}
	for uid, o := range pods {
		for _, s := range o.Sandboxes {
			if !s.Users.IsZero() {
				next[uid] = s.Users
				break // the newest sandbox wins
			}
		}
	}
	if r.loadErr != nil || !maps.Equal(next, r.allocated) {
		r.setRanges(next)
	}
}

// setRanges applies the ranges even if storing them fails; Reconcile recovers them from the runtime at the next start.
func (r *UserRanges) setRanges(next map[types.UID]pod.IDRange) {
	r.allocated = next
	if err := r.write(next); err != nil {
		klog.ErrorS(err, "Cannot store the user ranges of pods")
		return
	}
	r.loadErr = nil
}

func (r *UserRanges) write(ranges map[types.UID]pod.IDRange) error {
	if len(ranges) == 0 {
		return userRangesKey.Delete(r.store)
	}
	return userRangesKey.Save(r.store, ranges)
}
