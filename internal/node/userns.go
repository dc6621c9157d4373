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

// metaUserRanges is the store key for the allocated ranges.
const metaUserRanges store.Value[map[types.UID]pod.IDRange] = "userns"

// UserRanges allocates host ID ranges to pods with user namespaces. It is safe for concurrent use.
type UserRanges struct {
	store          store.MetaStore
	subUID, subGID string

	// mu guards held and orders the writes to the store. It is held during a write so that no range is allocated
	// twice; few pods need one, so contention is low.
	mu   sync.Mutex
	held map[types.UID]pod.IDRange
	// loadErr is the error from loading the stored ranges. While it is set, allocation fails.
	loadErr error
}

// NewUserRanges loads the stored ranges.
func NewUserRanges(db store.MetaStore) *UserRanges {
	return loadUserRanges(db, "/etc/subuid", "/etc/subgid")
}

func loadUserRanges(db store.MetaStore, subUID, subGID string) *UserRanges {
	r := &UserRanges{store: db, subUID: subUID, subGID: subGID, held: map[types.UID]pod.IDRange{}}
	stored, err := metaUserRanges.Load(db)
	maps.Copy(r.held, stored)
	r.loadErr = err
	return r
}

// Range returns the range of a pod, which is stable until Release. A new range is on disk before Range returns.
func (r *UserRanges) Range(p *corev1.Pod) (pod.IDRange, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if own, ok := r.held[p.UID]; ok {
		return own, nil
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
	own, ok := pool.free(r.taken)
	if !ok {
		return refuse(fmt.Errorf("all IDs in %s are allocated to other pods or host users", pool.whole))
	}
	next := maps.Clone(r.held)
	next[p.UID] = own
	if err := r.write(next); err != nil {
		return refuse(err)
	}
	r.held = next
	return own, nil
}

func (r *UserRanges) taken(want pod.IDRange) bool {
	for _, other := range r.held {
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
	if _, ok := r.held[uid]; !ok {
		return
	}
	next := maps.Clone(r.held)
	delete(next, uid)
	r.settle(next)
}

// Reconcile reconciles the ranges with the runtime. The ranges of sandboxes override the stored ones, and those of
// pods that no longer exist are freed. known reports whether a pod has a record.
func (r *UserRanges) Reconcile(pods map[types.UID]pod.Observation, known func(types.UID) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	next := maps.Clone(r.held)
	for uid := range next {
		if _, there := pods[uid]; !there && !known(uid) {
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
	if r.loadErr != nil || !maps.Equal(next, r.held) {
		r.settle(next)
	}
}

// settle applies the ranges even if storing them fails; the next inventory reconstructs them.
func (r *UserRanges) settle(next map[types.UID]pod.IDRange) {
	r.held = next
	if err := r.write(next); err != nil {
		klog.ErrorS(err, "Cannot store the user ranges of pods")
		return
	}
	r.loadErr = nil
}

func (r *UserRanges) write(held map[types.UID]pod.IDRange) error {
	if len(held) == 0 {
		return metaUserRanges.Delete(r.store)
	}
	return metaUserRanges.Save(r.store, held)
}
