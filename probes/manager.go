package probes

import (
	"cmp"
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

// Limits on concurrent probes across all pods. Further probes wait and do not fail. Exec probes have a separate limit, so
// that a hung runtime does not block network probes.
const (
	maxExecProbes    = 128
	maxNetworkProbes = 512
)

// Execer runs commands in containers.
type Execer interface {
	// ExecSync runs a command until it exits, or kills it after timeout. The output combines stdout and stderr, truncated to
	// limit bytes. Implementations other than runtime.Client must report a timeout as context.DeadlineExceeded, which fails
	// the probe. Any other error leaves the result unknown.
	ExecSync(
		ctx context.Context, containerID string, command []string, timeout time.Duration, limit int,
	) (output string, exitCode int, err error)
}

// Inbox receives the probe results of a pod when they change. PutProbeResults must not block.
type Inbox interface {
	PutProbeResults(results ProbeResults)
}

// Event is a warning event about a container's probe.
type Event struct {
	Container string
	Reason    string
	Message   string
	// Kind, Output and Err hold the parts of Message as separate fields. Err is set if the probe could not run.
	Kind   ProbeKind
	Output string
	Err    error
}

// Options configure a Manager. Execer is required.
type Options struct {
	Execer Execer
	// Event is called for failures and warnings. It must be fast and safe for concurrent use.
	Event func(p *corev1.Pod, e Event)
	// Observe is called after every run that was not cancelled. A startup or readiness probe gets extra runs until it first passes;
	// those runs are observed only if they count. Observe must be fast and safe for concurrent use.
	Observe func(p *corev1.Pod, container string, kind ProbeKind, r Result, duration time.Duration)
	// UserAgent is sent by HTTP and gRPC probes. It defaults to DefaultUserAgent.
	UserAgent string
}

// DefaultUserAgent has the kubelet's prefix, because users filter access logs by it.
const DefaultUserAgent = "kube-probe/1.37"

// Manager runs the probes of all pods. Its methods are safe for concurrent use.
type Manager struct {
	opts       Options
	ctx        context.Context //nolint:containedctx // bounds the lifetime of all probes
	cancel     context.CancelFunc
	wg         sync.WaitGroup
	execSem    *semaphore.Weighted
	networkSem *semaphore.Weighted

	mu      sync.Mutex // guards the fields below
	stopped bool
	workers map[types.UID]map[probeKey]*workerHandle
}

// probeKey identifies a probe of one container instance.
type probeKey struct {
	containerID string
	kind        ProbeKind
	round       int32 // distinguishes the repeated probes of a SidecarSet hot upgrade
	provisional bool
}

func keyOf(t *ProbeTarget) probeKey { return probeKey{t.ContainerID, t.Kind, t.Round, t.Provisional} }

// workerHandle tracks the goroutine of a probe. cancel is nil once Set has cancelled the probe.
type workerHandle struct {
	cancel context.CancelFunc
	done   chan struct{}           // closed when the goroutine exits
	ip     *atomic.Pointer[string] // points to worker.ip
}

// New returns a Manager. Cancelling ctx cancels all of its probes.
func New(ctx context.Context, o Options) *Manager {
	if o.Event == nil {
		o.Event = func(*corev1.Pod, Event) {}
	}
	if o.Observe == nil {
		o.Observe = func(*corev1.Pod, string, ProbeKind, Result, time.Duration) {}
	}
	o.UserAgent = cmp.Or(o.UserAgent, DefaultUserAgent)
	ctx, cancel := context.WithCancel(ctx)
	return &Manager{
		opts: o, ctx: ctx, cancel: cancel, workers: map[types.UID]map[probeKey]*workerHandle{},
		execSem: semaphore.NewWeighted(maxExecProbes), networkSem: semaphore.NewWeighted(maxNetworkProbes),
	}
}

// Run blocks until ctx is cancelled, and then calls Stop.
func (m *Manager) Run(ctx context.Context) error {
	<-ctx.Done()
	m.Stop()
	return nil
}

// Stop cancels all probes and waits for them to exit. Later calls to Set have no effect.
func (m *Manager) Stop() {
	m.mu.Lock()
	m.stopped = true
	m.mu.Unlock()
	m.cancel()
	m.wg.Wait()
}

// Len returns the number of probes that are running or have a final result.
func (m *Manager) Len() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := 0
	for _, workers := range m.workers {
		n += len(workers)
	}
	return n
}

// Set reconciles the probes of a pod with targets: it starts new probes, updates the IP of existing probes and cancels the
// rest. It does not block. A probe that is cancelled and added again starts only after its previous run has returned.
func (m *Manager) Set(p *corev1.Pod, targets []ProbeTarget, inbox Inbox) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.stopped {
		return
	}
	previous := m.workers[p.UID]
	next := make(map[probeKey]*workerHandle, len(targets))
	for i := range targets {
		k := keyOf(&targets[i])
		if old := previous[k]; old != nil && old.cancel != nil {
			old.ip.Store(new(targets[i].IP))
			next[k] = old
			continue
		}
		next[k] = m.startLocked(p, &targets[i], inbox, previous[k])
	}
	for k, old := range previous {
		if next[k] != nil {
			continue
		}
		if old.cancel != nil {
			old.cancel()
			old.cancel = nil
		}
		select {
		case <-old.done:
		default:
			next[k] = old // kept until it exits, so that a replacement can wait for it
		}
	}
	if len(targets) == 0 && len(next) == 0 {
		delete(m.workers, p.UID)
		return
	}
	m.workers[p.UID] = next
}

// startLocked starts a worker, which first waits for the previous worker of the same probe to exit.
func (m *Manager) startLocked(p *corev1.Pod, t *ProbeTarget, inbox Inbox, previous *workerHandle) *workerHandle {
	ctx, cancel := context.WithCancel(m.ctx)
	w := m.newWorker(p, t, inbox)
	h := &workerHandle{cancel: cancel, done: make(chan struct{}), ip: &w.ip}
	m.wg.Go(func() {
		defer m.workerExited(p.UID, keyOf(t), h)
		defer cancel()
		if previous != nil {
			<-previous.done
		}
		w.run(ctx)
	})
	return h
}

// workerExited removes a cancelled worker. A worker with a final result is kept, so that Set does not start it again.
func (m *Manager) workerExited(uid types.UID, k probeKey, h *workerHandle) {
	close(h.done)
	m.mu.Lock()
	defer m.mu.Unlock()
	if workers := m.workers[uid]; workers[k] == h && h.cancel == nil {
		delete(workers, k)
		if len(workers) == 0 {
			delete(m.workers, uid)
		}
	}
}

// jitter returns a random duration in [0, period).
func jitter(period time.Duration) time.Duration {
	return time.Duration(rand.Int64N(int64(period)))
}
