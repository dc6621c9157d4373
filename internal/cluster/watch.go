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

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/pod"
)

// The back-off of failed requests. It is reset after retryReset.
const (
	initialRetryDelay = 100 * time.Millisecond // short, because the Node authorizer may lag briefly
	maxRetryDelay     = 30 * time.Second
	retryReset        = 2 * time.Minute
	// urgentRetryDelay caps the back-off while stored pods wait for the first list. Otherwise the next attempt could come after
	// their wait has expired, although the API server has been reachable for half of it.
	urgentRetryDelay = 2 * time.Second
)

type object interface {
	runtime.Object
	metav1.Object
}

// query selects the objects of a watch.
type query struct {
	client    rest.Interface
	resource  string // such as pods
	namespace string // "" for all
	selector  fields.Selector
	example   object
	// urgentUntil, if set, is the time until which stored pods wait for the first list.
	urgentUntil time.Time
}

func (q query) String() string {
	return fmt.Sprintf("%s %s %s", q.resource, q.namespace, q.selector)
}

// watch caches the objects of a query. It is safe for concurrent use.
type watch struct {
	kind   reflect.Type
	cancel context.CancelFunc
	wake   func() // called when something has changed

	mu      sync.Mutex // guards the fields below
	objects map[types.NamespacedName]object
	synced  bool  // the first list has succeeded
	failure error // of the last attempt
	// failures counts consecutive failed attempts.
	failures int
}

var _ cache.ReflectorStore = (*watch)(nil)

// startWatch watches in a goroutine of wg until ctx is done or stop is called.
func startWatch(ctx context.Context, wg *sync.WaitGroup, q query, wake func()) *watch {
	w := &watch{kind: reflect.TypeOf(q.example), wake: wake, objects: map[types.NamespacedName]object{}}
	ctx, w.cancel = context.WithCancel(ctx)
	wg.Go(func() { w.run(ctx, q) })
	return w
}

func (w *watch) stop() { w.cancel() }

// run repeats list and watch with back-off.
func (w *watch) run(ctx context.Context, q query) {
	backoff := wait.Backoff{Duration: initialRetryDelay, Cap: maxRetryDelay, Steps: 10, Factor: 2, Jitter: 0.5}
	delay := backoff.DelayWithReset(clock.RealClock{}, retryReset)
	pause := func() {
		d := delay()
		if time.Now().Before(q.urgentUntil) && !w.hasSynced() {
			d = min(d, wait.Jitter(urgentRetryDelay, backoff.Jitter))
		}
		host.Sleep(ctx, d)
	}
	from := cache.NewListWatchFromClient(q.client, q.resource, q.namespace, q.selector)
	open := from.WatchFuncWithContext
	// The reflector's own retry of these errors is silent and ignores ctx.
	from.WatchFuncWithContext = func(ctx context.Context, o metav1.ListOptions) (apiwatch.Interface, error) {
		for {
			opened, err := open(ctx, o)
			w.recordAttempt(ctx, q, err)
			if ctx.Err() != nil || !utilnet.IsConnectionRefused(err) && !apierrors.IsTooManyRequests(err) {
				return opened, err
			}
			pause()
		}
	}
	discard := klog.Logger{} // the reflector logs every broken watch
	reflector := cache.NewReflectorWithOptions(from, q.example, w, cache.ReflectorOptions{Name: q.String(), Logger: &discard})
	for ctx.Err() == nil {
		// Back off even without an error, in case the server closes each watch at once.
		w.recordAttempt(ctx, q, reflector.ListAndWatchWithContext(klog.NewContext(ctx, discard)))
		pause()
	}
}

// recordAttempt records the result of an attempt.
func (w *watch) recordAttempt(ctx context.Context, q query, err error) {
	if ctx.Err() != nil {
		return
	}
	w.mu.Lock()
	w.failure = err
	w.failures++
	if err == nil {
		w.failures = 0
	}
	shouldLog := w.failures == failureThreshold
	w.mu.Unlock()
	w.wake()
	if shouldLog {
		klog.ErrorS(err, "Cannot watch the API server; retrying", "query", q.String())
	}
}

// get returns the objects ordered by namespace and name, whether the watch has synced, and the last error.
func (w *watch) get() (list []object, synced bool, failure error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, key := range slices.SortedFunc(maps.Keys(w.objects), pod.CompareKeys) {
		list = append(list, w.objects[key])
	}
	return list, w.synced, w.failure
}

func (w *watch) hasSynced() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.synced
}

// failing reports whether so many attempts in a row have failed that the cause is not transient.
func (w *watch) failing() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.failures >= failureThreshold
}

// change runs f under the lock and wakes the consumer.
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

// put stores an object. The caller must hold mu.
func (w *watch) put(o any) {
	if o, ok := o.(object); ok {
		o.SetManagedFields(nil) // often larger than the rest of the object
		o.SetAnnotations(apps.Merge(o.GetAnnotations(), map[string]string{pod.SourceAnnotation: pod.ClusterSource}))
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

// Replace implements cache.ReflectorStore.
func (w *watch) Replace(list []any, _ string) error {
	return w.change(func() {
		before := w.objects
		w.objects, w.synced, w.failure = map[types.NamespacedName]object{}, true, nil
		for _, o := range list {
			if reflect.TypeOf(o) == w.kind { // the reflector checks only the type of watch events
				w.put(o)
			}
		}
		for key, o := range w.objects { // keep the pointers of unchanged objects
			if old := before[key]; old != nil && old.GetUID() == o.GetUID() && old.GetResourceVersion() == o.GetResourceVersion() {
				w.objects[key] = old
			}
		}
	})
}

// Resync implements cache.ReflectorStore.
func (*watch) Resync() error { return nil }
