package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"sync"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/pod"
)

// ReasonUserNamespace is why a pod waits that gets no range.
const ReasonUserNamespace = "UserNamespacesNotSupported"

// metaUserRanges is where the ranges are in the state file.
const metaUserRanges = "userns"

// UserRangeStore keeps a small value durably.
type UserRangeStore interface {
	Meta(key string) ([]byte, error)
	PutMeta(key string, value []byte) error
}

// UserRanges are the ranges of all pods. Its methods may be called from any goroutine.
type UserRanges struct {
	store          UserRangeStore
	subUID, subGID string

	// mu guards held, and makes sure that what is stored last is what holds. It is
	// held while the disk takes a range: few pods need one, and a second must not get
	// the same meanwhile.
	mu   sync.Mutex
	held map[types.UID]pod.IDRange
	// unread is why the ranges of the last agent are not known: then nobody gets one.
	unread error
}

// NewUserRanges returns the ranges as the last agent left them.
func NewUserRanges(store UserRangeStore) *UserRanges {
	return open(store, "/etc/subuid", "/etc/subgid")
}

func open(store UserRangeStore, subUID, subGID string) *UserRanges {
	r := &UserRanges{store: store, subUID: subUID, subGID: subGID, held: map[types.UID]pod.IDRange{}}
	text, err := store.Meta(metaUserRanges)
	if err == nil && text != nil {
		err = json.Unmarshal(text, &r.held)
	}
	if err != nil {
		r.held, r.unread = map[types.UID]pod.IDRange{}, fmt.Errorf("the ranges that pods have cannot be read: %w", err)
	}
	return r
}

// Range returns the range of a pod, the same one until it is released. It is on
// disk when Range returns.
func (r *UserRanges) Range(p *corev1.Pod) (pod.IDRange, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if own, ok := r.held[p.UID]; ok {
		return own, nil
	}
	refuse := func(err error) (pod.IDRange, error) {
		return pod.IDRange{}, pod.Errorf(pod.ClassInvalid, ReasonUserNamespace, "cannot map the users of pod %s: %w", pod.KeyOf(p), err)
	}
	if r.unread != nil {
		return refuse(r.unread)
	}
	pool, err := readPool(r.subUID, r.subGID)
	if err != nil {
		return refuse(err)
	}
	own, ok := pool.free(r.taken)
	if !ok {
		return refuse(fmt.Errorf("all of the users %s are given to other pods or to users of the machine", pool.whole))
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

// Release gives the range of a pod back of which nothing is left.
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

// Inventory takes what the runtime has: the ranges of sandboxes count, whatever
// the state file says, and a range whose pod is nowhere any more is free. known
// reports whether a pod has a record.
func (r *UserRanges) Inventory(pods map[types.UID]pod.Observation, known func(types.UID) bool) {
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
				break // the newest one counts
			}
		}
	}
	if r.unread != nil || !maps.Equal(next, r.held) {
		r.settle(next)
	}
}

// settle takes over what holds, whether or not the disk takes it: what is free or
// taken is seen again at the next inventory.
func (r *UserRanges) settle(next map[types.UID]pod.IDRange) {
	r.held = next
	if err := r.write(next); err != nil {
		klog.ErrorS(err, "Cannot store the user ranges of pods")
		return
	}
	r.unread = nil
}

func (r *UserRanges) write(held map[types.UID]pod.IDRange) error {
	if len(held) == 0 {
		return r.store.PutMeta(metaUserRanges, nil)
	}
	text, err := json.Marshal(held)
	if err != nil {
		return errors.Join(errors.New("cannot encode the user ranges of pods"), err)
	}
	return r.store.PutMeta(metaUserRanges, text)
}
