package podworkers

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host/backoff"
	"nodelet.dev/nodelet/internal/host/sched"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// These delays apply when the runtime misbehaves. The planner has a separate back-off for the failures of a pod.
const (
	inspectBackoff = 500 * time.Millisecond
	repeatBackoff  = 100 * time.Millisecond
	maxBackoff     = 10 * time.Second
	// maxRepeats is how often an action may succeed without effect before that counts as a failure.
	maxRepeats = 3
	// inspectFailureThreshold is the number of consecutive failed inspections that causes an event.
	inspectFailureThreshold = 3
)

// batchState tracks a worker's batches. A batch is the set of short actions that one sync starts, and at most one batch runs
// at a time. A batch that calls the runtime ends with an inspection, which reads the pod's status from the runtime.
type batchState struct {
	cancel    context.CancelFunc // cancels the actions, but not the inspection; nil between batches
	notBefore Timestamp          // the end of the back-off

	last      []Action
	repeats   int  // how often the actions in last have run in a row
	backedOff bool // a back-off has begun since the actions last ran

	inspectAfter    Timestamp // see Update.InspectAfter
	inspectedAt     Timestamp // the start of the last batch whose inspection succeeded
	inspectFailures int
}

func (b *batchState) inFlight() bool { return b.cancel != nil }

func (b *batchState) resetBackoff() { b.inspectFailures, b.notBefore = 0, Timestamp{} }

// backOffRepeatedBatch keeps the worker from spinning on a runtime that reports success without any effect. It compares the
// planned batch (Wave) with the previous batch.
func (w *podWorker) backOffRepeatedBatch(p plan.Plan) {
	switch b := &w.batch; {
	case p.InspectFirst: // the status was stale, so nothing was planned
	case !slices.Equal(p.Wave, b.last):
		b.last, b.repeats, b.backedOff = p.Wave, 0, false
	case b.repeats >= maxRepeats && !b.backedOff:
		delay := backoff.Delay(b.repeats+1, repeatBackoff, maxBackoff)
		b.notBefore, b.backedOff = w.now.Add(delay), true
		klog.InfoS("Actions had no effect in the runtime, backing off", "pod", klog.KObj(w.pod), "actions", p.Wave, "delay", delay)
	}
}

func (w *podWorker) shouldStartBatch(p plan.Plan) bool {
	b := &w.batch
	waitsForDisk := w.checkpoint.err != nil && !w.mayActWithoutFlush()
	// Termination proceeds on a full disk, but begins only with the plan that follows this inspection (invariant INV-42).
	inspectsForStop := p.InspectFirst && w.podState.Stop != nil
	if b.notBefore.Until(w.now) > 0 || waitsForDisk && !inspectsForStop {
		return false
	}
	inspectionRequested := !b.inspectAfter.IsZero() && (b.inspectedAt.IsZero() || b.inspectedAt.Before(b.inspectAfter))
	return len(p.Wave) > 0 || p.InspectFirst || inspectionRequested
}

// startBatch checkpoints the pod's state if necessary, runs the actions and inspects the pod, all in a goroutine.
func (w *podWorker) startBatch(ctx context.Context, p plan.Plan, s *podSync) {
	flush := func() error { return nil }
	if w.hasUnpersistedDecisions() && slices.ContainsFunc(p.Wave, isIrreversible) {
		flush = w.prepareFlush()
	} else {
		w.savePodState()
	}
	if len(p.Wave) > 0 {
		w.batch.repeats++
		w.batch.backedOff = false
	}
	w.cache.beginInspection()
	startedAt := w.now
	ctx, done := w.config.OnBatch(ctx, Batch{Pod: w.pod, Phase: w.podState.Phase, Actions: p.Wave})
	actionCtx, cancel := context.WithCancel(ctx)
	w.batch.cancel = cancel

	w.goroutines.Go(func() {
		defer cancel()
		var results []ActionResult
		if flush() == nil || proceedsWithoutDisk(s.podState) {
			results = s.runBatch(actionCtx, p.Wave)
		}
		if onlyChangedVolumes(results) {
			done(results)
			w.updates.complete(func() {
				w.batch.cancel = nil
				w.applyBatchResults(results)
			})
			return
		}
		actedAt := s.config.Scheduler.Now()
		observed, err := s.inspect(ctx)
		done(results)
		w.updates.complete(func() {
			w.batch.cancel = nil
			if len(p.Wave) > 0 || p.InspectFirst { // if only Update.InspectAfter caused the batch, the cache stays valid
				w.cache.invalidateBefore(actedAt)
			}
			w.applyBatchResults(results)
			w.applyInspection(startedAt, observed, err)
		})
	})
}

// onlyChangedVolumes reports whether a batch only set up or tore down volumes, which leaves the cached status valid.
func onlyChangedVolumes(results []ActionResult) bool {
	if len(results) != 1 || results[0].Err != nil {
		return false
	}
	op := results[0].Action.Op
	return op == plan.OpSetUpVolumes || op == plan.OpTearDownVolumes
}

// runBatch runs the queued actions, and returns their results in the order of the planned actions.
func (s *podSync) runBatch(ctx context.Context, planned []Action) []ActionResult {
	parallel := make([]ActionResult, len(s.parallel))
	group := sched.NewGroup(s.config.Scheduler)
	for i, t := range s.parallel {
		group.Go(func() { parallel[i] = t.result(t.run(ctx)) })
	}
	results := make([]ActionResult, 0, len(planned))
	for _, t := range s.sequential {
		results = append(results, t.result(t.run(ctx)))
	}
	group.Wait()
	results = append(results, parallel...)
	slices.SortStableFunc(results, func(a, b ActionResult) int {
		return cmp.Compare(slices.Index(planned, a.Action), slices.Index(planned, b.Action))
	})
	return results
}

func (w *podWorker) applyBatchResults(results []ActionResult) {
	w.podState = plan.ApplyResults(w.podState, results, w.config.Limits(), w.now)
	for _, r := range results {
		w.recordEvent(resultEvent(r))
	}
}

func (w *podWorker) applyInspection(startedAt Timestamp, observed PodStatus, err error) {
	b := &w.batch
	if err == nil {
		b.resetBackoff()
		b.inspectedAt = startedAt
		w.cache.set(w.withTerminationMessages(observed))
		return
	}
	klog.V(2).InfoS("Cannot inspect a pod", "pod", klog.KObj(w.pod), "err", err)
	b.notBefore = w.now.Add(backoff.Delay(b.inspectFailures+1, inspectBackoff, maxBackoff))
	b.inspectFailures++
	w.cache.noteOutage(err)
	// The nodelet agent reports a runtime outage once for the whole node, so its workers do not report the outage for each pod.
	if b.inspectFailures == inspectFailureThreshold && (w.hasDefaults() || pod.ClassOf(err) != pod.ClassUnavailable) {
		w.recordEvent(warningEvent("", "FailedSync", fmt.Sprintf("%v; the pod is not synced until a retry succeeds", err)))
	}
}
