package activity

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/plan"
	"nodelet.dev/nodelet/internal/podsync/status"
	"nodelet.dev/nodelet/internal/telemetry"
	"nodelet.dev/nodelet/internal/telemetry/events"
	"nodelet.dev/nodelet/internal/telemetry/metrics"
	"nodelet.dev/nodelet/podworkers"
	"nodelet.dev/nodelet/runtime"
)

// Tracker follows the pods that have a worker. Its methods are safe for concurrent use.
type Tracker struct {
	metrics *metrics.Metrics
	tracer  *telemetry.Tracer // nil when nothing is traced
	events  *events.Log
	now     func() pod.Timestamp

	mu   sync.Mutex // guards the pods for a few lines at a time
	pods map[types.UID]*tracked
}

// tracked is what is known of one pod.
type tracked struct {
	began time.Time // when this agent took it up
	ran   bool      // its phase was Running
	done  bool      // its start is not measured any more

	initializes bool          // an init container runs that others wait for
	excludedAt  time.Time     // since when it waits for that or for a registry; zero when it does not
	excluded    time.Duration // for how long it did before

	wave       []plan.Action // under way
	waveAt     time.Time
	background map[string]time.Time // hooks and stops under way, since when
	pulling    map[string]time.Time // containers and images for which a registry is asked, since when
	calls      map[*plan.Action]time.Time
}

// New returns a Tracker. The tracer may be nil.
func New(m *metrics.Metrics, t *telemetry.Tracer, log *events.Log, now func() pod.Timestamp) *Tracker {
	return &Tracker{metrics: m, tracer: t, events: log, now: now, pods: map[types.UID]*tracked{}}
}

// Begin takes up a pod whose worker is about to start. How long it takes to start is measured
// unless it is beyond that.
func (t *Tracker) Begin(uid types.UID, phase corev1.PodPhase) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pods[uid] = &tracked{
		began: time.Now(), ran: phase != corev1.PodPending, done: phase != corev1.PodPending,
		background: map[string]time.Time{}, pulling: map[string]time.Time{}, calls: map[*plan.Action]time.Time{},
	}
}

// Forget drops a pod of which nothing is left.
func (t *Tracker) Forget(uid types.UID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.pods, uid)
}

// change changes what is known of a pod, and measures what is no part of its start.
func (t *Tracker) change(uid types.UID, f func(*tracked)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.pods[uid]; p != nil {
		f(p)
		p.exclude(time.Now())
	}
}

// exclude sets the time aside that is not the agent's. Times that overlap count once.
func (p *tracked) exclude(now time.Time) {
	waits := p.initializes || len(p.pulling) > 0
	switch {
	case waits && p.excludedAt.IsZero():
		p.excludedAt = now
	case !waits && !p.excludedAt.IsZero():
		p.excluded += now.Sub(p.excludedAt)
		p.excludedAt = time.Time{}
	}
}

// Report takes in what the worker of a pod says, after what it said before.
func (t *Tracker) Report(before, r podsync.Report) {
	t.measureStart(r)
	if was := before.Record.Resizing; was != nil && r.Record.Resizing == nil {
		t.metrics.Resized(was.Since.Since(t.now()), r.Record.Phase == pod.PhaseSyncing)
	}
	t.recordEnds(before.Record, r)
	t.recordWaits(before.Waits, r)
}

// recordEnds counts the containers whose end a report tells first, and records an event for those
// that nobody saw end: that they run again does not say why.
func (t *Tracker) recordEnds(before pod.Record, r podsync.Report) {
	for name, c := range r.Record.Containers {
		known := before.Containers[name].Exit
		if c.Exit == nil || known != nil && known.ContainerID == c.Exit.ContainerID {
			continue
		}
		t.metrics.ContainerEnded(containerType(r.Pod, name), c.Exit.ExitCode)
		if c.Exit.Reason == pod.ReasonStatusUnknown {
			t.events.Pod(r.Pod, name, corev1.EventTypeWarning, pod.ReasonStatusUnknown, c.Exit.Message)
		}
	}
}

// recordWaits records what a pod has begun to wait for, as far as that is no failure,
// which has an event of its own for each try.
func (t *Tracker) recordWaits(before []pod.Wait, r podsync.Report) {
	for _, w := range r.Waits {
		if w.Reason == "PodInitializing" && !slices.Contains(before, w) {
			t.events.Pod(r.Pod, w.Container, corev1.EventTypeNormal, w.Reason, "Waiting: "+w.Message)
		}
	}
}

// measureStart measures a pod when it has come to run and when all its containers have.
func (t *Tracker) measureStart(r podsync.Report) {
	t.change(r.Pod.UID, func(p *tracked) {
		if p.done {
			return
		}
		now := time.Now()
		if r.Status.Phase == corev1.PodRunning && !p.ran {
			p.ran = true
			t.metrics.PodRunning(now.Sub(p.began))
		}
		p.initializes = initializes(r)
		p.exclude(now)
		switch {
		case status.Terminal(r.Status.Phase) || r.Deletion != nil:
			p.done = true // it never had all of them
		case p.ran && allRun(r):
			p.done = true
			t.metrics.PodStarted(now.Sub(p.began) - p.excluded)
		}
	})
}

// initializes reports whether an init container runs that others wait for.
func initializes(r podsync.Report) bool {
	return slices.ContainsFunc(r.Status.InitContainerStatuses, func(st corev1.ContainerStatus) bool {
		return st.State.Running != nil && pod.KindOf(&r.Pod.Spec, st.Name) == pod.KindInit
	})
}

func allRun(r podsync.Report) bool {
	return len(r.Status.ContainerStatuses) == len(r.Pod.Spec.Containers) &&
		!slices.ContainsFunc(r.Status.ContainerStatuses, func(st corev1.ContainerStatus) bool { return st.State.Running == nil })
}

// BeginBatch follows a batch of actions, or a background action. Its calls get the context that it
// returns, and how it ended is told to what it returns beside.
func (t *Tracker) BeginBatch(ctx context.Context, w podworkers.Batch) (in context.Context, end func([]plan.Result)) {
	if len(w.Actions) == 0 {
		return ctx, func([]plan.Result) {}
	}
	began := time.Now()
	operation := t.beginActions(w)
	in, endSpan := t.traceBatch(ctx, w)
	return in, func(results []plan.Result) {
		t.endActions(w)
		t.metrics.Work(operation, time.Since(began))
		var failures []error
		for _, r := range results {
			t.countResult(w.Pod, r, time.Since(began))
			failures = append(failures, r.Err)
		}
		endSpan(errors.Join(failures...))
	}
}

// beginActions returns what the kubelet would call what is being done.
func (t *Tracker) beginActions(w podworkers.Batch) (operation string) {
	operation = metrics.WorkSync
	t.change(w.Pod.UID, func(p *tracked) {
		if w.Background {
			p.background[w.Actions[0].String()] = time.Now()
		} else {
			p.wave, p.waveAt = w.Actions, time.Now()
		}
		if !p.ran {
			operation = metrics.WorkCreate
		}
	})
	if w.Phase != pod.PhaseSyncing {
		operation = metrics.WorkKill
	}
	return operation
}

func (t *Tracker) endActions(w podworkers.Batch) {
	t.change(w.Pod.UID, func(p *tracked) {
		if w.Background {
			delete(p.background, w.Actions[0].String())
		} else {
			p.wave, p.waveAt = nil, time.Time{}
		}
	})
}

// BeginPull follows the look for an image, and its pull if it comes to that: asking is called when
// a registry is asked. The calls for it get the context that it returns.
func (t *Tracker) BeginPull(ctx context.Context, p *corev1.Pod, c *corev1.Container) (in context.Context, asking func(), end func(error)) {
	in, endSpan := t.tracePull(ctx, p, c)
	what := c.Name + " " + c.Image // a container may wait for several
	return in, func() {
			t.change(p.UID, func(p *tracked) { p.pulling[what] = time.Now() })
		}, func(err error) {
			t.change(p.UID, func(p *tracked) { delete(p.pulling, what) })
			endSpan(err)
		}
}

// countResult counts the attempts to make sandboxes and containers, and the operations on volumes. took is the time of the batch.
func (t *Tracker) countResult(p *corev1.Pod, r plan.Result, took time.Duration) {
	switch r.Action.Op {
	case plan.OpSetUpVolumes, plan.OpRefreshVolumes:
		if len(p.Spec.Volumes) > 0 {
			t.metrics.StorageOperation(metrics.VolumeMount, took, r.Err != nil)
		}
	case plan.OpTearDownVolumes:
		if len(p.Spec.Volumes) > 0 {
			t.metrics.StorageOperation(metrics.VolumeUnmount, took, r.Err != nil)
		}
	case plan.OpCreateSandbox:
		t.metrics.SandboxTried(r.Err != nil)
	case plan.OpCreateContainer:
		// One that was made is going to be started, and counts then.
		if r.Err != nil {
			t.metrics.ContainerTried(containerType(p, r.Action.Container), pod.ReasonOf(r.Err, runtime.ReasonCreateContainer))
		}
	case plan.OpStartContainer:
		failure := ""
		if r.Err != nil {
			failure = pod.ReasonOf(r.Err, runtime.ReasonRunContainer)
		}
		t.metrics.ContainerTried(containerType(p, r.Action.Container), failure)
	default:
	}
}

// containerType returns the kubelet's word for a kind of container.
func containerType(p *corev1.Pod, name string) string {
	switch pod.KindOf(&p.Spec, name) {
	case pod.KindInit, pod.KindSidecar:
		return metrics.TypeInit
	case pod.KindEphemeral:
		return metrics.TypeEphemeral
	case pod.KindNormal, pod.KindUnknown:
	}
	return metrics.TypeContainer
}

// Doing is what is under way in a pod.
type Doing struct {
	Wave  []string  `json:"wave,omitempty"`
	Since time.Time `json:"since,omitzero"`
	// Beside are the hooks and stops under way, since when.
	Beside map[string]time.Time `json:"beside,omitempty"`
	// Pulling are the containers for which a registry is asked, since when.
	Pulling map[string]time.Time `json:"pulling,omitempty"`
}

// Doing returns what is under way in a pod.
func (t *Tracker) Doing(uid types.UID) Doing {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.pods[uid]
	if p == nil {
		return Doing{}
	}
	return Doing{Wave: plan.Strings(p.wave), Since: p.waveAt, Beside: maps.Clone(p.background), Pulling: maps.Clone(p.pulling)}
}
