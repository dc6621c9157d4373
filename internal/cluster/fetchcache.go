package cluster

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host/backoff"
	"nodelet.dev/nodelet/internal/pod"
)

// failureThreshold is the number of consecutive failures before one is logged. The Node authorizer may briefly lag behind a
// pod's binding.
const failureThreshold = 3

// fetchCache fetches and caches the objects that pods need but a node cannot watch. A cached value is kept until a
// refresh succeeds. Its methods must be called from one goroutine.
type fetchCache[V any] struct {
	wg      *sync.WaitGroup
	wake    func() // called after each fetch
	entries map[types.NamespacedName]*fetchEntry[V]

	mu      sync.Mutex // guards results
	results map[types.NamespacedName]fetchResult[V]
}

type fetchEntry[V any] struct {
	value    V
	loaded   bool
	next     time.Time // of the next fetch; zero if none is due or one is in flight
	failures int       // consecutive
	failure  error     // of the last fetch
}

// fetchFunc fetches a value, and returns when to refresh it. Zero means never.
type fetchFunc[V any] func(ctx context.Context) (value V, refreshAt time.Time, err error)

// fetchFuncs maps the required objects to their fetch functions.
type fetchFuncs[V any] map[types.NamespacedName]fetchFunc[V]

type fetchResult[V any] struct {
	value     V
	refreshAt time.Time
	err       error
}

// sync starts the fetches that are due and drops unneeded entries. It returns the time of the next fetch, or zero.
func (c *fetchCache[V]) sync(ctx context.Context, desired fetchFuncs[V], now time.Time) (next time.Time) {
	c.applyResults(now)
	before := c.entries
	c.entries = make(map[types.NamespacedName]*fetchEntry[V], len(desired))
	for key, fetch := range desired {
		i := before[key]
		if i == nil {
			i = &fetchEntry[V]{next: now}
		}
		c.entries[key] = i
		if !i.next.IsZero() && !i.next.After(now) {
			i.next = time.Time{}
			c.wg.Go(func() { c.run(ctx, key, fetch) })
		}
		next = pod.EarliestTime(next, i.next)
	}
	return next
}

func (c *fetchCache[V]) run(ctx context.Context, key types.NamespacedName, fetch fetchFunc[V]) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	value, refreshAt, err := fetch(ctx)
	c.mu.Lock()
	if c.results == nil {
		c.results = map[types.NamespacedName]fetchResult[V]{}
	}
	c.results[key] = fetchResult[V]{value, refreshAt, err}
	c.mu.Unlock()
	c.wake()
}

// applyResults applies the finished fetches.
func (c *fetchCache[V]) applyResults(now time.Time) {
	c.mu.Lock()
	results := c.results
	c.results = nil
	c.mu.Unlock()
	for key, a := range results {
		i := c.entries[key]
		if i == nil {
			continue
		}
		i.failure = a.err
		if a.err != nil {
			if i.failures++; i.failures == failureThreshold {
				klog.ErrorS(a.err, "Cannot fetch an object that a pod needs; retrying")
			}
			i.next = now.Add(backoff.Delay(i.failures+1, initialRetryDelay, maxRetryDelay))
			continue
		}
		if !i.loaded || !apiequality.Semantic.DeepEqual(i.value, a.value) { // keep the pointer of an unchanged value
			i.value, i.loaded = a.value, true
		}
		i.failures, i.next = 0, a.refreshAt
	}
}

// resolved reports whether all the values have been fetched once. If not, it also returns any persistent error.
func (c *fetchCache[V]) resolved(desired fetchFuncs[V]) (resolved bool, why error) {
	resolved = true
	for _, key := range slices.SortedFunc(maps.Keys(desired), pod.CompareKeys) {
		i := c.entries[key]
		if i != nil && !i.loaded && i.failures >= failureThreshold {
			return false, i.failure
		}
		resolved = resolved && i != nil && i.loaded
	}
	return resolved, nil
}

// addUnread adds the objects that have never been fetched. They are of the given kind.
func (c *fetchCache[V]) addUnread(unread map[objects.Ref]bool, kind string) {
	for key, i := range c.entries {
		if !i.loaded {
			unread[objects.Ref{Kind: kind, NamespacedName: key}] = true
		}
	}
}

// values returns the cached values, ordered by namespace and name.
func (c *fetchCache[V]) values() []V {
	var out []V
	for _, key := range slices.SortedFunc(maps.Keys(c.entries), pod.CompareKeys) {
		if i := c.entries[key]; i.loaded {
			out = append(out, i.value)
		}
	}
	return out
}
