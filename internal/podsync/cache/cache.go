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
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
)

// Cache is safe for concurrent use. Callers must not modify the reports that it returns.
type Cache struct {
	// Changed is notified after each change to a pod.
	Changed host.Broadcast

	sources  atomic.Pointer[Sources]
	onUpdate func(*podsync.Report)

	mu           sync.Mutex // guards the fields below
	reports      map[types.UID]*podsync.Report
	pending      map[pod.ObjectKey]*podsync.Report
	descriptions map[types.UID]pod.StatusOverlay
	// uninspected counts the recovered pods that await their first inspection. synced is closed when it reaches zero.
	uninspected int
	synced      chan struct{}
}

// New returns an empty Cache.
func New() *Cache {
	c := &Cache{
		reports: map[types.UID]*podsync.Report{}, pending: map[pod.ObjectKey]*podsync.Report{},
		descriptions: map[types.UID]pod.StatusOverlay{}, synced: make(chan struct{}), onUpdate: func(*podsync.Report) {},
	}
	c.sources.Store(&Sources{})
	return c
}

// uninspected reports whether a report holds only the status that the previous agent stored.
func uninspected(r podsync.Report) bool { return r.Observed.TakenAt.IsZero() && r.Record.Status != nil }

// countUninspected accounts for a replaced report. The caller must hold mu.
func (c *Cache) countUninspected(before, after podsync.Report) {
	waiting := c.uninspected > 0
	if uninspected(before) {
		c.uninspected--
	}
	if uninspected(after) {
		c.uninspected++
	}
	if waiting && c.uninspected == 0 {
		close(c.synced)
		c.synced = make(chan struct{})
	}
}

// WaitForSync blocks until every recovered pod has been inspected, or ctx is done.
func (c *Cache) WaitForSync(ctx context.Context) {
	c.mu.Lock()
	remaining, synced := c.uninspected, c.synced
	c.mu.Unlock()
	if remaining == 0 {
		return
	}
	select {
	case <-synced:
	case <-ctx.Done():
	}
}

// OnUpdate sets the handler for updated reports. It must be called before the first write, and handler must not block.
func (c *Cache) OnUpdate(handler func(*podsync.Report)) { c.onUpdate = handler }

// Put stores a worker's latest report and returns the previous one.
func (c *Cache) Put(r podsync.Report) (before podsync.Report) {
	defer c.Changed.Notify()
	defer c.onUpdate(&r)
	c.mu.Lock()
	defer c.mu.Unlock()
	before = ptr.Deref(c.reports[r.Pod.UID], podsync.Report{})
	c.reports[r.Pod.UID] = &r
	c.countUninspected(before, r)
	return before
}

// Get returns the latest report of a pod that has a worker.
func (c *Cache) Get(uid types.UID) (podsync.Report, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r, ok := c.reports[uid]
	return ptr.Deref(r, podsync.Report{}), ok
}

// Has reports whether a pod has a worker.
func (c *Cache) Has(uid types.UID) bool {
	_, has := c.Get(uid)
	return has
}

// Find returns the report of a pod by name, preferring the instance that is not being deleted and then the newest.
// started is false for a pod that has no worker yet.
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
			if other.Pod.Namespace == key.Namespace && matches(other.Pod) && (!found || preferred(*other, r)) {
				r, found = *other, true
			}
		}
		if found {
			return r, true, true
		}
		for _, queued := range c.pending {
			if queued.Pod.Namespace == key.Namespace && matches(queued.Pod) {
				return *queued, false, true
			}
		}
	}
	return r, false, false
}

func preferred(a, b podsync.Report) bool {
	if desired := a.Deletion == nil; desired != (b.Deletion == nil) {
		return desired
	}
	return cmp.Or(a.Pod.CreationTimestamp.Compare(b.Pod.CreationTimestamp.Time), cmp.Compare(a.Pod.UID, b.Pod.UID)) > 0
}

// Len returns the number of pods, including pending ones.
func (c *Cache) Len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.reports) + len(c.pending)
}

// Forget removes a pod whose worker has exited.
func (c *Cache) Forget(uid types.UID) {
	defer c.Changed.Notify()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.countUninspected(ptr.Deref(c.reports[uid], podsync.Report{}), podsync.Report{})
	delete(c.reports, uid)
	delete(c.descriptions, uid)
}

// Describe stores the pod manager's additions to the status of a pod.
func (c *Cache) Describe(uid types.UID, d pod.StatusOverlay) {
	defer c.Changed.Notify()
	c.mu.Lock()
	c.descriptions[uid] = d
	r := c.reports[uid]
	c.mu.Unlock()
	if r != nil {
		c.onUpdate(r)
	}
}

// PutPending stores a pod that has no worker yet, with the reason.
func (c *Cache) PutPending(desired *corev1.Pod, why pod.Wait) {
	defer c.Changed.Notify()
	key, p := pod.ScopedKey(desired), *desired
	c.mu.Lock()
	defer c.mu.Unlock()
	if p.CreationTimestamp.IsZero() { // its age counts from the first call
		p.CreationTimestamp = metav1.Now()
		if r, ok := c.pending[key]; ok {
			p.CreationTimestamp = r.Pod.CreationTimestamp
		}
	}
	c.pending[key] = &podsync.Report{
		Pod: &p, Waits: []pod.Wait{why},
		Status: &corev1.PodStatus{Phase: corev1.PodPending, Reason: why.Reason, Message: why.Message},
	}
}

// PutRejected stores a pod that failed admission, with the reason.
func (c *Cache) PutRejected(p *corev1.Pod, why pod.Wait) {
	defer c.Changed.Notify()
	r := &podsync.Report{Pod: p, Status: &corev1.PodStatus{
		ObservedGeneration: p.Generation, Phase: corev1.PodFailed, Reason: why.Reason, Message: why.Message, StartTime: new(metav1.Now()),
	}}
	c.mu.Lock()
	c.pending[pod.ScopedKey(p)] = r
	c.mu.Unlock()
	c.onUpdate(r)
}

// DropPending removes a pending or rejected pod that has started or is no longer desired.
func (c *Cache) DropPending(key pod.ObjectKey) {
	defer c.Changed.Notify()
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
