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

	"nodelet.dev/nodelet/internal/pod"
)

// failuresTold is how many tries in a row fail before that is logged: the API server may learn a moment later that
// the pod is on this node.
const failuresTold = 3

// inquiries have what pods refer to and a node cannot watch: the API server is asked for each by itself. An answer
// stays until there is another one. They belong to one goroutine.
type inquiries[V any] struct {
	parts *sync.WaitGroup
	wake  func() // called when there is an answer
	all   map[types.NamespacedName]*inquiry[V]

	mu      sync.Mutex // guards answers
	answers map[types.NamespacedName]answer[V]
}

type inquiry[V any] struct {
	value    V
	answered bool      // there is a value
	next     time.Time // when to ask again; zero for never, and while it is asked
	failures int       // in a row
	failure  error     // of the newest try
}

// ask asks the API server once. again is when the value is to be asked for anew, zero for never.
type ask[V any] func(ctx context.Context) (value V, again time.Time, err error)

// asks are what pods refer to, each with what gets it.
type asks[V any] map[types.NamespacedName]ask[V]

type answer[V any] struct {
	value V
	again time.Time
	err   error
}

// follow asks what is due, and forgets what is not wanted any more. It returns when the next one is due, zero for never.
func (q *inquiries[V]) follow(ctx context.Context, wanted asks[V], now time.Time) (next time.Time) {
	q.take(now)
	before := q.all
	q.all = make(map[types.NamespacedName]*inquiry[V], len(wanted))
	for key, ask := range wanted {
		i := before[key]
		if i == nil {
			i = &inquiry[V]{next: now}
		}
		q.all[key] = i
		if !i.next.IsZero() && !i.next.After(now) {
			i.next = time.Time{}
			q.parts.Go(func() { q.try(ctx, key, ask) })
		}
		next = earliest(next, i.next)
	}
	return next
}

func (q *inquiries[V]) try(ctx context.Context, key types.NamespacedName, ask ask[V]) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	value, again, err := ask(ctx)
	q.mu.Lock()
	if q.answers == nil {
		q.answers = map[types.NamespacedName]answer[V]{}
	}
	q.answers[key] = answer[V]{value, again, err}
	q.mu.Unlock()
	q.wake()
}

// take takes in the answers that came.
func (q *inquiries[V]) take(now time.Time) {
	q.mu.Lock()
	answers := q.answers
	q.answers = nil
	q.mu.Unlock()
	for key, a := range answers {
		i := q.all[key]
		if i == nil {
			continue
		}
		if i.failure = a.err; a.err != nil {
			if i.failures++; i.failures == failuresTold {
				klog.ErrorS(a.err, "Trying again")
			}
			i.next = now.Add(min(retryFirst<<min(i.failures, 10), retryLast))
			continue
		}
		if !i.answered || !apiequality.Semantic.DeepEqual(i.value, a.value) { // one that did not change stays the same
			i.value, i.answered = a.value, true
		}
		i.failures, i.next = 0, a.again
	}
}

// settled reports whether all of these were answered once. Of one that was not, why says why, unless the failure may
// still be transient.
func (q *inquiries[V]) settled(wanted asks[V]) (settled bool, why error) {
	settled = true
	for _, key := range slices.SortedFunc(maps.Keys(wanted), pod.CompareKeys) {
		i := q.all[key]
		if i != nil && !i.answered && i.failures >= failuresTold {
			return false, i.failure
		}
		settled = settled && i != nil && i.answered
	}
	return settled, nil
}

// values returns the answers, ordered by namespace and name.
func (q *inquiries[V]) values() []V {
	var out []V
	for _, key := range slices.SortedFunc(maps.Keys(q.all), pod.CompareKeys) {
		if i := q.all[key]; i.answered {
			out = append(out, i.value)
		}
	}
	return out
}
