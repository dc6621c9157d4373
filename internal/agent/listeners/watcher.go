package listeners

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/agent/problems"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/cache"
)

const (
	// A pod that does not listen is read again after a fraction of the time that it has taken so far, within these limits. A read is
	// not cheap, because the kernel walks its whole table of connections.
	minReadPeriod, maxReadPeriod = 500 * time.Millisecond, 10 * time.Second
	readPeriodDivisor            = 20
	// readTimeout limits how long a runtime that hangs delays the other pods.
	readTimeout = 3 * time.Second
)

// WatcherOptions are the dependencies of a Watcher.
type WatcherOptions struct {
	Pods      *cache.Cache
	Listeners Reader
	// TargetPorts returns the TCP ports of a pod to which Services send connections.
	TargetPorts func(*corev1.Pod) []uint16
	// HasService reports whether a Service sends traffic of any protocol to a pod.
	HasService func(*corev1.Pod) bool
	// SyncServices is called when the result of [Watcher.IsStarting] may have changed. It must not block.
	SyncServices func()
	Now          func() pod.Timestamp
}

// Watcher reads the sockets of the pods of a rollout until they listen on a target port. Without a rollout, it does nothing. It is
// safe for concurrent use, and only Run does I/O.
type Watcher struct {
	WatcherOptions
	// Changed signals that TakeChanged has a result.
	Changed chan struct{}
	wake    chan struct{}

	mu       sync.Mutex // guards the fields below
	checks   map[apps.Key]apps.ListenerCheck
	readings map[types.UID]reading
	changed  sets.Set[apps.Key]
}

// reading is the last result for a pod. It is valid only while the same containers run.
type reading struct {
	containerIDs []string
	listening    []netip.AddrPort
	// err is why the sockets have never been read.
	err             error
	wasOpen         bool
	openedAt        pod.Timestamp
	firstAt, nextAt time.Time
}

// NewWatcher returns a Watcher that watches no workload.
func NewWatcher(o WatcherOptions) *Watcher {
	return &Watcher{
		WatcherOptions: o, Changed: make(chan struct{}, 1), wake: make(chan struct{}, 1),
		readings: map[types.UID]reading{}, changed: sets.New[apps.Key](),
	}
}

// Watch replaces the workloads whose pods are read. The caller must not modify the map afterwards.
func (w *Watcher) Watch(checks map[apps.Key]apps.ListenerCheck) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.checks = checks
	w.dropOutdated()
	host.Notify(w.wake)
	w.SyncServices()
}

// dropOutdated forgets the pods that are gone, and the pods that may open a port while they are not watched. The caller holds mu.
func (w *Watcher) dropOutdated() {
	maps.DeleteFunc(w.readings, func(uid types.UID, r reading) bool {
		report, exists := w.Pods.Get(uid)
		return !exists || !r.wasOpen && w.checks[ownerOf(report.Pod)] == apps.NoListenerCheck
	})
}

// ServicesChanged must be called when the target ports may have changed.
func (w *Watcher) ServicesChanged() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for owner := range w.checks {
		w.report(owner)
	}
	host.Notify(w.wake)
}

// report announces a change in the pods of a workload. The caller holds mu.
func (w *Watcher) report(owner apps.Key) {
	w.changed.Insert(owner)
	host.Notify(w.Changed)
	if w.checks[owner] == apps.AwaitListeners {
		w.SyncServices()
	}
}

// TakeChanged returns the workloads for whose pods Listening has changed since the last call.
func (w *Watcher) TakeChanged() (owners sets.Set[apps.Key]) {
	w.mu.Lock()
	defer w.mu.Unlock()
	owners, w.changed = w.changed, sets.New[apps.Key]()
	return owners
}

// Listening returns what is known about a pod with the observed containers.
func (w *Watcher) Listening(p *corev1.Pod, observed pod.Observation) apps.Listening {
	t := w.targetOf(p, observed)
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.readingOf(t).describe(t)
}

// IsStarting reports whether a rollout waits for a pod to listen.
func (w *Watcher) IsStarting(p *corev1.Pod, observed pod.Observation) bool {
	return w.checkOf(p) == apps.AwaitListeners && !apps.ServersAreProbed(&p.Spec) && w.Listening(p, observed).IsPending()
}

// Run reads sockets until ctx is done.
func (w *Watcher) Run(ctx context.Context) error {
	for {
		var podChanged <-chan struct{}
		var due <-chan time.Time
		if w.isWatching() {
			podChanged = w.Pods.Changed.Next()
			if next := w.readDue(ctx); len(next) > 0 {
				due = time.After(time.Until(slices.MinFunc(next, time.Time.Compare)))
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-w.wake:
		case <-podChanged:
		case <-due:
		}
	}
}

// readDue reads the pods that are due, and returns when the pods that do not listen are due next.
func (w *Watcher) readDue(ctx context.Context) (next []time.Time) {
	for _, report := range w.Pods.Started() {
		if w.checkOf(report.Pod) == apps.NoListenerCheck {
			continue
		}
		t := w.targetOf(report.Pod, report.Observed)
		w.mu.Lock()
		last := w.readingOf(t)
		w.mu.Unlock()
		if len(t.containerIDs) == 0 || len(t.ports) == 0 || last.isFinal(t) {
			continue
		}
		if !time.Now().Before(last.nextAt) {
			readCtx, cancel := context.WithTimeout(ctx, readTimeout)
			listening, err := w.Listeners.read(readCtx, t)
			cancel()
			if err != nil {
				klog.V(2).InfoS("Cannot list the sockets of a pod", "pod", klog.KObj(report.Pod), "err", err)
			}
			last = w.record(report.Pod, t, listening, err)
		}
		next = append(next, last.nextAt)
	}
	return next
}

// recordOpen takes over the result of a Checker. The next rollout then knows that the pod has listened, even if the pod is down by
// then, or if that release changes the target port.
func (w *Watcher) recordOpen(t target, listening []netip.AddrPort) {
	if report, exists := w.Pods.Get(t.uid); exists && pod.FromWorkload(report.Pod) && !apps.ServersAreProbed(&report.Pod.Spec) {
		w.record(report.Pod, t, listening, nil)
	}
}

// record stores the result of a read. An error does not replace an earlier result, because a container that is exiting cannot be
// read either.
func (w *Watcher) record(p *corev1.Pod, t target, listening []netip.AddrPort, err error) reading {
	w.mu.Lock()
	defer w.mu.Unlock()
	r := w.readingOf(t)
	before := r.describe(t)
	if r.firstAt.IsZero() {
		r = reading{containerIDs: t.containerIDs, err: err, firstAt: time.Now()}
	}
	if err == nil {
		r.listening, r.err = listening, nil
	}
	if t.isOpen(r.listening) {
		r.wasOpen = true
		if before.State == apps.PortsClosed {
			r.openedAt = w.Now()
		}
	}
	r.nextAt = time.Now().Add(min(max(time.Since(r.firstAt)/readPeriodDivisor, minReadPeriod), maxReadPeriod))
	w.readings[t.uid] = r
	if r.describe(t) != before {
		w.dropOutdated()
		w.report(ownerOf(p))
	}
	return r
}

// readingOf returns a zero reading if the pod's present containers have not been read. The caller holds mu.
func (w *Watcher) readingOf(t target) reading {
	if r := w.readings[t.uid]; slices.Equal(r.containerIDs, t.containerIDs) {
		return r
	}
	return reading{}
}

func (w *Watcher) targetOf(p *corev1.Pod, observed pod.Observation) target {
	t := newTarget(p, RunningContainers(observed), w.TargetPorts(p))
	t.lacksTCPPort = len(t.ports) == 0 && w.HasService(p)
	return t
}

func (w *Watcher) checkOf(p *corev1.Pod) apps.ListenerCheck {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.checks[ownerOf(p)]
}

func (w *Watcher) isWatching() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.checks) > 0
}

func ownerOf(p *corev1.Pod) apps.Key {
	owner, _ := apps.OwnerOf(p)
	return owner
}

// isFinal reports whether another reading could add nothing.
func (r reading) isFinal(t target) bool { return t.isOpen(r.listening) || errors.Is(r.err, ErrHidden) }

func (r reading) describe(t target) apps.Listening {
	out := apps.Listening{State: apps.PortsClosed, Since: r.openedAt, WasOpen: r.wasOpen}
	switch {
	case t.lacksTCPPort:
		out.State = apps.PortsUnreadable
	case len(t.ports) == 0:
		out.State = apps.NoTargetPort
	case r.firstAt.IsZero():
		out.State = apps.PortsUnchecked
	case r.err != nil:
		out.State = apps.PortsUnreadable
	case t.isOpen(r.listening):
		out.State = apps.PortOpen
	default:
		out.Elsewhere = problems.ListAddresses(t.ownSockets(r.listening))
	}
	return out
}
