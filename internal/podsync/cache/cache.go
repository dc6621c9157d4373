package cache

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
)

// Cache is safe for concurrent use. Reports that it returns are shared and not to be changed.
type Cache struct {
	sources atomic.Pointer[Sources]
	follow  func(*podsync.Report)

	mu      sync.Mutex // guards the fields below for a few lines at a time
	reports map[types.UID]*podsync.Report
	pending map[pod.ObjectKey]*podsync.Report
	// descriptions are what workers do not know of their pods.
	descriptions map[types.UID]pod.Description
	// unseen counts the pods that were not looked at yet, and seen is closed when there are
	// none any more.
	unseen int
	seen   chan struct{}
}

// New returns an empty Cache.
func New() *Cache {
	c := &Cache{
		reports: map[types.UID]*podsync.Report{}, pending: map[pod.ObjectKey]*podsync.Report{},
		descriptions: map[types.UID]pod.Description{}, seen: make(chan struct{}), follow: func(*podsync.Report) {},
	}
	c.sources.Store(&Sources{})
	return c
}

// unseen reports whether all that is known of a pod was stored by the agent before this one.
func unseen(r podsync.Report) bool { return r.Observed.TakenAt.IsZero() && r.Record.Status != nil }

// countUnseen notes that one report takes the place of another. The caller holds mu.
func (c *Cache) countUnseen(before, after podsync.Report) {
	had := c.unseen > 0
	if unseen(before) {
		c.unseen--
	}
	if unseen(after) {
		c.unseen++
	}
	if had && c.unseen == 0 {
		close(c.seen)
		c.seen = make(chan struct{})
	}
}

// AwaitSeen waits until all pods were looked at since the agent started, or ctx ends.
func (c *Cache) AwaitSeen(ctx context.Context) {
	c.mu.Lock()
	left, seen := c.unseen, c.seen
	c.mu.Unlock()
	if left == 0 {
		return
	}
	select {
	case <-seen:
	case <-ctx.Done():
	}
}

// Follow has follow called with each newer report of a pod. It does not block, and is set before the first one.
func (c *Cache) Follow(follow func(*podsync.Report)) { c.follow = follow }

// Put takes in the newest report of a worker and returns the one before it.
func (c *Cache) Put(r podsync.Report) (before podsync.Report) {
	defer c.follow(&r)
	c.mu.Lock()
	defer c.mu.Unlock()
	before = valueOf(c.reports[r.Pod.UID])
	c.reports[r.Pod.UID] = &r
	c.countUnseen(before, r)
	return before
}

// Get returns the newest report of a pod that has a worker.
func (c *Cache) Get(uid types.UID) (podsync.Report, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r, ok := c.reports[uid]
	return valueOf(r), ok
}

// valueOf returns a report, an empty one for nil.
func valueOf(r *podsync.Report) podsync.Report {
	if r == nil {
		return podsync.Report{}
	}
	return *r
}

// Has reports whether a pod has a worker.
func (c *Cache) Has(uid types.UID) bool {
	_, has := c.Get(uid)
	return has
}

// Find returns the report of a pod by its name: of the instance that is wanted or, if there is
// none, of the one that came last. started is false for a pod that has no worker yet.
//
// A local pod takes precedence over a cluster pod of the same name, which is found by its UID in place of the name.
func (c *Cache) Find(key types.NamespacedName) (r podsync.Report, started, found bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, matches := range []func(*corev1.Pod) bool{
		func(p *corev1.Pod) bool { return pod.FromCluster(p) && string(p.UID) == key.Name },
		func(p *corev1.Pod) bool { return !pod.FromCluster(p) && p.Name == key.Name },
		func(p *corev1.Pod) bool { return p.Name == key.Name },
	} {
		for _, other := range c.reports {
			if other.Pod.Namespace == key.Namespace && matches(other.Pod) && (!found || precedes(*other, r)) {
				r, found = *other, true
			}
		}
		if found {
			return r, true, true
		}
		for _, waits := range c.pending {
			if waits.Pod.Namespace == key.Namespace && matches(waits.Pod) {
				return *waits, false, true
			}
		}
	}
	return r, false, false
}

func precedes(a, b podsync.Report) bool {
	if wanted := a.Deletion == nil; wanted != (b.Deletion == nil) {
		return wanted
	}
	return cmp.Or(a.Pod.CreationTimestamp.Compare(b.Pod.CreationTimestamp.Time), cmp.Compare(a.Pod.UID, b.Pod.UID)) > 0
}

// Len returns how many pods there are, started or not.
func (c *Cache) Len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.reports) + len(c.pending)
}

// Forget drops a pod whose worker is gone.
func (c *Cache) Forget(uid types.UID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.countUnseen(valueOf(c.reports[uid]), podsync.Report{})
	delete(c.reports, uid)
	delete(c.descriptions, uid)
}

// Describe takes in what the worker of a pod does not know.
func (c *Cache) Describe(uid types.UID, d pod.Description) {
	c.mu.Lock()
	c.descriptions[uid] = d
	r := c.reports[uid]
	c.mu.Unlock()
	if r != nil {
		c.follow(r)
	}
}

// PutPending takes in a pod that has no worker yet, and why.
func (c *Cache) PutPending(user *corev1.Pod, why pod.Wait) {
	key, p := pod.ScopedKey(user), *user
	c.mu.Lock()
	defer c.mu.Unlock()
	if p.CreationTimestamp.IsZero() { // it counts as created when it was first seen
		p.CreationTimestamp = metav1.Now()
		if r, waits := c.pending[key]; waits {
			p.CreationTimestamp = r.Pod.CreationTimestamp
		}
	}
	c.pending[key] = &podsync.Report{
		Pod: &p, Waits: []pod.Wait{why},
		Status: &corev1.PodStatus{Phase: corev1.PodPending, Reason: why.Reason, Message: why.Message},
	}
}

// PutRejected takes in a pod that the node did not take, and why.
func (c *Cache) PutRejected(p *corev1.Pod, why pod.Wait) {
	r := &podsync.Report{Pod: p, Status: &corev1.PodStatus{
		ObservedGeneration: p.Generation, Phase: corev1.PodFailed, Reason: why.Reason, Message: why.Message, StartTime: new(metav1.Now()),
	}}
	c.mu.Lock()
	c.pending[pod.ScopedKey(p)] = r
	c.mu.Unlock()
	c.follow(r)
}

// DropPending drops a pod that has a worker now, or that nobody wants any more.
func (c *Cache) DropPending(key pod.ObjectKey) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.pending, key)
}

// Started returns the reports of the pods that have a worker.
func (c *Cache) Started() []*podsync.Report {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Values(c.reports))
}

// Pending returns the reports of the pods that have no worker yet.
func (c *Cache) Pending() []*podsync.Report {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Values(c.pending))
}

// All returns the reports of all pods, by name and then by age.
func (c *Cache) All() []*podsync.Report {
	out := append(c.Started(), c.Pending()...)
	slices.SortFunc(out, func(x, y *podsync.Report) int {
		return cmp.Or(pod.CompareKeys(pod.KeyOf(x.Pod), pod.KeyOf(y.Pod)),
			x.Pod.CreationTimestamp.Compare(y.Pod.CreationTimestamp.Time), cmp.Compare(x.Pod.UID, y.Pod.UID))
	})
	return out
}
