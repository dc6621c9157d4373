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

	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/diagnosis"
	"nodelet.dev/nodelet/internal/podsync/plan"
	"nodelet.dev/nodelet/internal/podsync/status"
	"nodelet.dev/nodelet/internal/telemetry"
	"nodelet.dev/nodelet/internal/telemetry/events"
	"nodelet.dev/nodelet/internal/telemetry/metrics"
	"nodelet.dev/nodelet/podworkers"
	"nodelet.dev/nodelet/runtime"
)

// Tracker tracks the pods that have a worker. It is safe for concurrent use.
type Tracker struct {
	metrics *metrics.Metrics
	tracer  *telemetry.Tracer // nil when tracing is off
	events  *events.Log
	now     func() pod.Timestamp

	mu   sync.Mutex // guards pods
	pods map[types.UID]*podActivity
}

// podActivity holds one pod's startup timing and in-flight actions.
type podActivity struct {
	start          time.Time // when its worker started
	reachedRunning bool      // it has reached the Running phase
	startupDone    bool      // startup latency is no longer measured

	initializing bool          // a regular init container is running
	excludedAt   time.Time     // start of the current init or pull interval, or zero
	excluded     time.Duration // total of the earlier intervals

	batch      []plan.Action // in flight
	batchStart time.Time
	background map[string]time.Time // start times of in-flight hooks and stops
	pulling    map[string]time.Time // start times of pulls, by container and image
	calls      map[*plan.Action]time.Time

	failures    map[string]*containerFailures // by container
	memoryKills map[string][]memoryKill       // by container, oldest first
}

// New returns a Tracker. The tracer may be nil.
func New(m *metrics.Metrics, t *telemetry.Tracer, log *events.Log, now func() pod.Timestamp) *Tracker {
	return &Tracker{metrics: m, tracer: t, events: log, now: now, pods: map[types.UID]*podActivity{}}
}

// TrackPod tracks a pod whose worker is about to start. Startup latency is measured only if the pod is Pending.
func (t *Tracker) TrackPod(uid types.UID, phase corev1.PodPhase) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pods[uid] = &podActivity{
		start: time.Now(), reachedRunning: phase != corev1.PodPending, startupDone: phase != corev1.PodPending,
		background: map[string]time.Time{}, pulling: map[string]time.Time{}, calls: map[*plan.Action]time.Time{},
		failures: map[string]*containerFailures{}, memoryKills: map[string][]memoryKill{},
	}
}

// Forget stops tracking a removed pod.
func (t *Tracker) Forget(uid types.UID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.pods, uid)
}

// update calls f on a tracked pod under the lock, and updates its excluded time.
func (t *Tracker) update(uid types.UID, f func(*podActivity)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.pods[uid]; p != nil {
		f(p)
		p.updateExcluded(time.Now())
	}
}

// updateExcluded accumulates the time in init containers and pulls, which the startup SLI excludes. Overlaps count once.
func (p *podActivity) updateExcluded(now time.Time) {
	waits := p.initializing || len(p.pulling) > 0
	switch {
	case waits && p.excludedAt.IsZero():
		p.excludedAt = now
	case !waits && !p.excludedAt.IsZero():
		p.excluded += now.Sub(p.excludedAt)
		p.excludedAt = time.Time{}
	}
}

// RecordChanges records the metrics and events for the changes between two worker reports.
func (t *Tracker) RecordChanges(before, r podsync.Report) {
	t.measureStart(r)
	if was := before.Record.Resizing; was != nil && r.Record.Resizing == nil {
		t.metrics.Resized(was.Since.Since(t.now()), r.Record.Phase == pod.PhaseSyncing)
	}
	t.recordExits(before.Record, r)
	t.recordMemoryKills(r)
	t.recordWaitingReasons(before.Waits, r)
}

// recordExits counts new container exits. One that vanished without an exit status, or was killed for its memory, also
// gets an event to explain its restart.
func (t *Tracker) recordExits(before pod.Record, r podsync.Report) {
	for name, c := range r.Record.Containers {
		known := before.Containers[name].Exit
		if c.Exit == nil || known != nil && known.ContainerID == c.Exit.ContainerID {
			continue
		}
		t.metrics.ContainerTerminated(containerType(r.Pod, name), c.Exit.ExitCode)
		t.recordStop(r.Pod, name, c.Exit)
		switch c.Exit.Reason {
		case pod.ReasonStatusUnknown:
			t.events.Pod(r.Pod, name, corev1.EventTypeWarning, pod.ReasonStatusUnknown, c.Exit.Message)
		case pod.ReasonOOMKilled:
			t.events.Pod(r.Pod, name, corev1.EventTypeWarning, pod.ReasonOOMKilled, diagnosis.OutOfMemoryMessage(r.Pod, name))
		}
	}
}

// recordWaitingReasons records an event for each new PodInitializing wait. Failures already have an event per attempt.
func (t *Tracker) recordWaitingReasons(before []pod.Wait, r podsync.Report) {
	for _, w := range r.Waits {
		if w.Reason == "PodInitializing" && !slices.Contains(before, w) {
			t.events.Pod(r.Pod, w.Container, corev1.EventTypeNormal, w.Reason, "Waiting: "+w.Message)
		}
	}
}

// measureStart records the latency until a pod is Running, and until all its containers are.
func (t *Tracker) measureStart(r podsync.Report) {
	t.update(r.Pod.UID, func(p *podActivity) {
		if p.startupDone {
			return
		}
		now := time.Now()
		if r.Status.Phase == corev1.PodRunning && !p.reachedRunning {
			p.reachedRunning = true
			t.metrics.PodRunning(now.Sub(p.start))
		}
		p.initializing = initContainerRunning(r)
		p.updateExcluded(now)
		switch {
		case status.Terminal(r.Status.Phase) || r.Deletion != nil:
			p.startupDone = true // it never started completely
		case p.reachedRunning && allContainersRunning(r):
			p.startupDone = true
			t.metrics.PodStarted(now.Sub(p.start) - p.excluded)
		}
	})
}

// initContainerRunning reports whether a regular init container is running.
func initContainerRunning(r podsync.Report) bool {
	return slices.ContainsFunc(r.Status.InitContainerStatuses, func(st corev1.ContainerStatus) bool {
		return st.State.Running != nil && pod.KindOf(&r.Pod.Spec, st.Name) == pod.KindInit
	})
}

func allContainersRunning(r podsync.Report) bool {
	return len(r.Status.ContainerStatuses) == len(r.Pod.Spec.Containers) &&
		!slices.ContainsFunc(r.Status.ContainerStatuses, func(st corev1.ContainerStatus) bool { return st.State.Running == nil })
}

// BeginBatch tracks a batch of actions, or a background action. The caller runs it with the returned context and passes
// the results to end.
func (t *Tracker) BeginBatch(ctx context.Context, w podworkers.Batch) (spanCtx context.Context, end func([]plan.Result)) {
	if len(w.Actions) == 0 {
		return ctx, func([]plan.Result) {}
	}
	start := time.Now()
	operation := t.beginActions(w)
	spanCtx, endSpan := t.traceBatch(ctx, w)
	return spanCtx, func(results []plan.Result) {
		t.endActions(w)
		t.metrics.ObservePodWorker(operation, time.Since(start))
		var failures []error
		for _, r := range results {
			t.countResult(w.Pod, r, time.Since(start))
			failures = append(failures, r.Err)
		}
		endSpan(errors.Join(failures...))
	}
}

// beginActions marks a batch as in flight, and returns the kubelet's operation type for it.
func (t *Tracker) beginActions(w podworkers.Batch) (operation string) {
	operation = metrics.WorkSync
	t.update(w.Pod.UID, func(p *podActivity) {
		if w.Background {
			p.background[w.Actions[0].String()] = time.Now()
		} else {
			p.batch, p.batchStart = w.Actions, time.Now()
		}
		if !p.reachedRunning {
			operation = metrics.WorkCreate
		}
	})
	if w.Phase != pod.PhaseSyncing {
		operation = metrics.WorkKill
	}
	return operation
}

func (t *Tracker) endActions(w podworkers.Batch) {
	t.update(w.Pod.UID, func(p *podActivity) {
		if w.Background {
			delete(p.background, w.Actions[0].String())
		} else {
			p.batch, p.batchStart = nil, time.Time{}
		}
	})
}

// BeginPull tracks an image lookup and its pull, if one is needed. The caller uses the returned context, and calls
// pullStarted when it contacts a registry.
func (t *Tracker) BeginPull(
	ctx context.Context, p *corev1.Pod, c *corev1.Container,
) (spanCtx context.Context, pullStarted func(), end func(error)) {
	spanCtx, endSpan := t.tracePull(ctx, p, c)
	key := c.Name + " " + c.Image // a container may wait for several
	return spanCtx, func() {
			t.update(p.UID, func(p *podActivity) { p.pulling[key] = time.Now() })
		}, func(err error) {
			t.update(p.UID, func(p *podActivity) { delete(p.pulling, key) })
			endSpan(err)
		}
}

// countResult counts sandbox and container start attempts, and volume operations. took is the duration of the batch.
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
		t.metrics.SandboxAttempted(r.Err != nil)
	case plan.OpCreateContainer:
		// A successful creation is counted when the container starts.
		if r.Err != nil {
			t.metrics.ContainerAttempted(containerType(p, r.Action.Container), pod.ReasonOf(r.Err, runtime.ReasonCreateContainer))
		}
	case plan.OpStartContainer:
		failure := ""
		if r.Err != nil {
			failure = pod.ReasonOf(r.Err, runtime.ReasonRunContainer)
		}
		t.metrics.ContainerAttempted(containerType(p, r.Action.Container), failure)
	default:
	}
}

// containerType returns the kubelet's container_type label.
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

// InFlight lists a pod's in-flight actions.
type InFlight struct {
	Batch []string  `json:"batch,omitempty"`
	Since time.Time `json:"since,omitzero"`
	// Background holds the start times of hooks and stops.
	Background map[string]time.Time `json:"background,omitempty"`
	// Pulling holds the start times of pulls, by container and image.
	Pulling map[string]time.Time `json:"pulling,omitempty"`
}

// InFlight returns a pod's in-flight actions.
func (t *Tracker) InFlight(uid types.UID) InFlight {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.pods[uid]
	if p == nil {
		return InFlight{}
	}
	return InFlight{
		Batch: printable.Strings(p.batch), Since: p.batchStart, Background: maps.Clone(p.background), Pulling: maps.Clone(p.pulling),
	}
}
