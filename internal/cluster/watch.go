package cluster

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/apimachinery/pkg/util/wait"
	apiwatch "k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
	"k8s.io/klog/v2"
	"k8s.io/utils/clock"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/pod"
)

// How soon a watch is tried again that failed: the times double, and begin anew after a while without a failure.
const (
	retryFirst = 100 * time.Millisecond // the API server may learn a moment later that a node may read an object
	retryLast  = 30 * time.Second
	retryReset = 2 * time.Minute
)

// object is one of the API.
type object interface {
	runtime.Object
	metav1.Object
}

// query names the objects that a watch follows.
type query struct {
	client    rest.Interface
	resource  string // such as pods
	namespace string // "" for all
	selector  fields.Selector
	example   object
}

func (q query) String() string {
	return fmt.Sprintf("%s %s %s", q.resource, q.namespace, q.selector)
}

// watch keeps the newest objects of a query. Its methods are safe for concurrent use.
type watch struct {
	kind   reflect.Type
	cancel context.CancelFunc
	wake   func() // called when something has changed

	mu      sync.Mutex // guards the fields below for a few lines at a time
	objects map[types.NamespacedName]object
	synced  bool  // the API server has answered once
	failure error // why it does not answer now, nil when it does
	// failures is how many tries in a row have failed.
	failures int
}

var _ cache.ReflectorStore = (*watch)(nil)

// startWatch follows a query until ctx ends, or stop is called. Its goroutine is one of parts.
func startWatch(ctx context.Context, parts *sync.WaitGroup, q query, wake func()) *watch {
	w := &watch{kind: reflect.TypeOf(q.example), wake: wake, objects: map[types.NamespacedName]object{}}
	ctx, w.cancel = context.WithCancel(ctx)
	parts.Go(func() { w.run(ctx, q) })
	return w
}

func (w *watch) stop() { w.cancel() }

// run lists and watches again whenever that ends.
func (w *watch) run(ctx context.Context, q query) {
	backoff := wait.Backoff{Duration: retryFirst, Cap: retryLast, Steps: 10, Factor: 2, Jitter: 0.5}
	delay := backoff.DelayWithReset(clock.RealClock{}, retryReset)
	pause := func() {
		host.Sleep(ctx, delay())
	}
	from := cache.NewListWatchFromClient(q.client, q.resource, q.namespace, q.selector)
	open := from.WatchFuncWithContext
	// The reflector would try again by itself where nobody listens: without a word, and without an end when ctx has one.
	from.WatchFuncWithContext = func(ctx context.Context, o metav1.ListOptions) (apiwatch.Interface, error) {
		for {
			opened, err := open(ctx, o)
			w.note(ctx, q, err)
			if ctx.Err() != nil || !utilnet.IsConnectionRefused(err) && !apierrors.IsTooManyRequests(err) {
				return opened, err
			}
			pause()
		}
	}
	discard := klog.Logger{} // it has a line for each watch that breaks
	reflector := cache.NewReflectorWithOptions(from, q.example, w, cache.ReflectorOptions{Name: q.String(), Logger: &discard})
	for ctx.Err() == nil {
		// Without an error the API server ended the watch. It does that after some minutes; one that does it at once is
		// to be asked no more often than one that fails.
		w.note(ctx, q, reflector.ListAndWatchWithContext(klog.NewContext(ctx, discard)))
		pause()
	}
}

// note takes in how the newest try ended.
func (w *watch) note(ctx context.Context, q query, err error) {
	if ctx.Err() != nil {
		return
	}
	w.mu.Lock()
	w.failure = err
	w.failures++
	if err == nil {
		w.failures = 0
	}
	tell := w.failures == failuresTold
	w.mu.Unlock()
	w.wake()
	if tell {
		klog.ErrorS(err, "Cannot follow objects of the API server; trying again", "what", q.String())
	}
}

// get returns the objects, ordered by namespace and name, and whether the API server has answered once.
func (w *watch) get() (list []object, synced bool, failure error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, key := range slices.SortedFunc(maps.Keys(w.objects), pod.CompareKeys) {
		list = append(list, w.objects[key])
	}
	return list, w.synced, w.failure
}

// failing reports whether so many attempts in a row have failed that the cause is not transient.
func (w *watch) failing() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.failures >= failuresTold
}

// change changes the objects, and tells.
func (w *watch) change(f func()) error {
	w.mu.Lock()
	f()
	w.mu.Unlock()
	w.wake()
	return nil
}

// Add implements cache.ReflectorStore.
func (w *watch) Add(o any) error {
	return w.change(func() { w.put(o) })
}

// Update implements cache.ReflectorStore.
func (w *watch) Update(o any) error { return w.Add(o) }

// put takes in one object. The caller holds mu.
func (w *watch) put(o any) {
	if o, ok := o.(object); ok {
		o.SetManagedFields(nil) // which are often larger than the rest
		marks := maps.Clone(o.GetAnnotations())
		if marks == nil {
			marks = map[string]string{}
		}
		marks[pod.SourceAnnotation] = pod.ClusterSource
		o.SetAnnotations(marks)
		w.objects[pod.KeyOf(o)] = o
		w.failure = nil
	}
}

// Delete implements cache.ReflectorStore.
func (w *watch) Delete(o any) error {
	return w.change(func() {
		if o, ok := o.(object); ok {
			delete(w.objects, pod.KeyOf(o))
		}
	})
}

// Replace implements cache.ReflectorStore. It is called with each answer to a list.
func (w *watch) Replace(list []any, _ string) error {
	return w.change(func() {
		before := w.objects
		w.objects, w.synced, w.failure = map[types.NamespacedName]object{}, true, nil
		for _, o := range list {
			if reflect.TypeOf(o) == w.kind { // the reflector checks only the type of watch events
				w.put(o)
			}
		}
		for key, o := range w.objects { // one that did not change stays the same
			if old := before[key]; old != nil && old.GetUID() == o.GetUID() && old.GetResourceVersion() == o.GetResourceVersion() {
				w.objects[key] = old
			}
		}
	})
}

// Resync implements cache.ReflectorStore.
func (*watch) Resync() error { return nil }
