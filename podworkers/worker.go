package podworkers

import (
	"cmp"
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/host/sched"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// podWorker syncs one pod. Its fields belong to the goroutine of run, which never waits for the runtime or a flush. An idle
// worker has no goroutine; its update queue starts a goroutine on demand.
type podWorker struct {
	config   *Config
	updates  *updateQueue
	reports  *reportQueue
	specHash string
	// requiredSpec, if set, is the spec hash that an existing sandbox must have. A sandbox with another hash is replaced.
	requiredSpec string

	pod      *corev1.Pod
	podState Record
	cache    statusCache
	// lastSync is the latest sync that had a fresh status. The pod's API status and probes are derived from it.
	lastSync struct {
		plan        plan.Plan
		status      PodStatus
		inspectedAt Timestamp
	}

	goroutines *sched.Group
	batch      batchState
	background backgroundState
	checkpoint checkpointState
	probes     probeState
	ignored    ignoredState

	now          Timestamp // the time of the loop's current iteration
	resyncAt     time.Time // zero if only an update can trigger a sync
	exiting      bool
	portsAdopted bool
}

func newPodWorker(c *Config, reports *reportQueue, p *corev1.Pod, specHash string, rec Record) *podWorker {
	return &podWorker{
		config: c, updates: &updateQueue{wakeup: c.Scheduler.NewSignal()}, reports: reports, specHash: specHash, pod: p,
		podState:   plan.RefreshVolumes(rec), // the volumes' sources may have changed while no agent ran
		goroutines: sched.NewGroup(c.Scheduler),
		background: backgroundState{started: map[string]bool{}, stopCounts: map[string]int{}},
		checkpoint: checkpointState{podState: rec}, probes: newProbeState(rec),
	}
}

// run is the pod worker loop. It returns when the worker is idle, and exits permanently when the pod is deleted or workerCtx
// is done. Actions use ctx.
func (w *podWorker) run(workerCtx, ctx context.Context) {
	for {
		w.updates.wakeup.Wait(workerCtx, w.untilResync())
		if workerCtx.Err() != nil {
			break
		}
		changed := w.applyPendingWork()
		switch {
		case w.batch.inFlight():
			// The runtime status is changing, so the next sync waits. Work that was only waiting for a flush can
			// proceed.
			w.publishDeferredStatus()
			w.startBackground(ctx)
		case changed || w.untilResync() <= 0:
			w.SyncPod(ctx)
		}
		if w.podState.Phase == pod.PhaseFinished {
			break
		}
		if w.isIdle() && w.updates.park(w) {
			return
		}
	}
	w.exit()
}

// isIdle reports whether the worker has no timer, and nothing that exit must stop or wait for.
func (w *podWorker) isIdle() bool {
	return w.resyncAt.IsZero() && !w.batch.inFlight() && len(w.background.running) == 0 && w.checkpoint.flushes == 0 &&
		len(w.probes.targets) == 0
}

// applyPendingWork applies the queued updates and results, and reports whether the pod needs a sync.
func (w *podWorker) applyPendingWork() bool {
	work := w.updates.take()
	w.now = w.config.Now()
	for _, complete := range work.completions {
		complete()
	}
	w.applyUpdate(work.update)
	w.warnOfIgnoredFields()
	if work.refreshVolumes {
		w.podState = plan.RefreshVolumes(w.podState)
	}
	w.applyProbeResults(work.probeResults)
	// A slow action must not hide the readiness of another container, or keep probes pointed at an address that the node has lost.
	if w.batch.inFlight() && (len(work.probeResults) > 0 || w.hostIPsChanged()) {
		w.generateAPIStatus()
		w.publishStatus()
		w.syncProbes()
	}
	missedEvent := work.relisted != nil && !w.batch.inFlight() && w.cache.checkRelist(*work.relisted)
	return work.needsSync || missedEvent
}

func (w *podWorker) applyUpdate(u Update) {
	w.pod = cmp.Or(u.Pod, w.pod)
	if u.Resize {
		w.podState.PendingResize = u.PendingResize
	}
	if u.Stop != nil {
		w.requestStop(*u.Stop)
	}
	if u.Suspend != nil || u.Resume {
		w.requestSuspend(u.Suspend)
	}
	if u.Pod != nil || u.Retry {
		w.podState = plan.RetryNow(w.podState, w.now)
	}
	if u.AllowSandbox {
		w.podState.SandboxBlocked = false
	}
	if u.Restart != nil {
		w.podState = plan.RequestRestart(w.podState, w.pod, *u.Restart, w.now)
	}
	w.batch.inspectAfter = cmp.Or(u.InspectAfter, w.batch.inspectAfter)
	if u.Status != nil && w.cache.setFromPLEG(w.withTerminationMessages(*u.Status)) {
		w.batch.resetBackoff()
	}
}

// requestStop begins the pod's termination or shortens its grace period. In both cases, it cancels the batch in flight.
func (w *podWorker) requestStop(req StopRequest) {
	old := w.podState.Stop
	w.podState = plan.RequestStop(w.podState, w.pod, req, w.now)
	if old == nil {
		w.inspectBeforeStop()
	}
	if w.batch.inFlight() && (old == nil || w.podState.Stop.GraceSeconds < old.GraceSeconds) {
		w.batch.cancel()
	}
}

// requestSuspend is like requestStop for a suspension. A nil request resumes the pod.
func (w *podWorker) requestSuspend(req *SuspendRequest) {
	old := w.podState.Suspension
	w.podState = plan.RequestSuspend(w.podState, w.pod, req, w.now)
	if old == nil && req != nil {
		w.inspectBeforeStop()
	}
	if current := w.podState.Suspension; w.batch.inFlight() && req != nil && (old == nil || current.GraceSeconds < old.GraceSeconds) {
		w.batch.cancel()
	}
}

// inspectBeforeStop delays the next plan until the runtime has answered. The grace period begins with that plan, so a runtime that
// hangs does not use it up. Also, the work of a Job that has just finished does not count as interrupted.
func (w *podWorker) inspectBeforeStop() { w.cache.requireInspection(w.config.Scheduler.Now()) }

// scheduleResync sets the timer for the planner's deadline or the end of a back-off, whichever is first.
func (w *podWorker) scheduleResync(deadline Timestamp) {
	delay := sched.Forever
	if !deadline.IsZero() {
		delay = deadline.Until(w.now) + time.Millisecond // waking early would spin
	}
	if left := w.batch.notBefore.Until(w.now); left > 0 {
		delay = min(delay, left)
	}
	if c := &w.checkpoint; c.err != nil && c.flushes == 0 {
		delay = min(delay, c.retryAt.Until(w.now))
	}
	if delay != sched.Forever {
		w.resyncAt = w.config.Scheduler.Now().Add(delay)
	}
}

func (w *podWorker) untilResync() time.Duration {
	if w.resyncAt.IsZero() {
		return sched.Forever
	}
	return w.resyncAt.Sub(w.config.Scheduler.Now())
}

// exit waits for the actions in flight. If the pod is finished, exit reports that. Otherwise it stores the actions' results
// and the pending update, so that a restarted agent continues from them.
func (w *podWorker) exit() {
	w.exiting = true
	w.setProbes(nil)
	w.background.cancelPullsAndChecks()
	w.goroutines.Wait()
	w.now = w.config.Now()
	work := w.updates.take()
	for _, complete := range work.completions {
		complete()
	}
	if w.podState.Phase != pod.PhaseFinished {
		w.applyUpdate(work.update)
		w.bufferPodState()
		return
	}
	w.config.Sink.Finished(w.pod)
	w.reports.addFinished(w.pod.UID)
}
