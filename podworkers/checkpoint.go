package podworkers

import (
	"fmt"
	"maps"
	"reflect"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// flushRetryPeriod is the delay after a failed flush.
const flushRetryPeriod = 5 * time.Second

// checkpointState tracks what is on disk. The pod's state is buffered in the store after every sync. To spare flash storage,
// the state is flushed only for probe results and for decisions that a restarted agent could not recover from the runtime.
type checkpointState struct {
	podState Record
	pod      *corev1.Pod // nil before the first flush
	flushes  int         // the number of flushes in flight
	err      error       // the error of the last flush
	retryAt  Timestamp
	// mayHaveStaleState is set if a new worker starts with an existing sandbox. That sandbox may have appeared after its pod
	// was deleted, and the disk may still hold the deleted pod's state under the same UID.
	mayHaveStaleState bool
}

// savePodState buffers the pod's state and, if necessary, flushes it asynchronously.
func (w *podWorker) savePodState() {
	c := &w.checkpoint
	switch {
	case !w.hasUnpersistedDecisions() && !w.hasUnpersistedProbeResults() && !w.hasUnpersistedPreStopResults():
		c.err = nil
	case w.isInspectingForStop(): // one flush then covers the request and its plan
	case c.flushes == 0 && (c.err == nil || c.retryAt.Until(w.now) == 0):
		flush := w.prepareFlush()
		w.goroutines.Go(func() { _ = flush() }) // applyFlush handles the error
		return
	}
	w.bufferPodState()
}

// isInspectingForStop reports whether a grace period begins as soon as the pod has been inspected. It is false after a failed inspection
// or flush, because that wait may be long.
func (w *podWorker) isInspectingForStop() bool {
	stop, suspension := w.podState.Stop, w.podState.Suspension
	isPending := stop != nil && stop.GracePending || suspension != nil && suspension.GracePending
	hasFailed := w.batch.inspectFailures > 0 || w.checkpoint.err != nil
	return isPending && w.cache.needsInspection && !hasFailed
}

func (w *podWorker) bufferPodState() {
	if err := w.config.Store.PutRecord(w.pod.UID, w.podState); err != nil {
		klog.ErrorS(err, "Cannot store the record of a pod", "pod", klog.KObj(w.pod))
	}
}

// prepareFlush buffers the pod's state. Another goroutine must call flush, which waits for the disk.
func (w *podWorker) prepareFlush() (flush func() error) {
	w.bufferPodState()
	w.checkpoint.flushes++
	p, rec := w.pod, w.podState
	return func() error {
		err := w.config.Store.Sync(p.UID)
		w.updates.complete(func() { w.applyFlush(p, rec, err) })
		return err
	}
}

func (w *podWorker) applyFlush(p *corev1.Pod, rec Record, err error) {
	c := &w.checkpoint
	c.flushes--
	if err == nil {
		c.podState, c.pod, c.err, c.mayHaveStaleState = rec, p, nil, false
		return
	}
	if c.err == nil {
		message := fmt.Sprintf("Cannot save the pod's state: %v; its containers are not started until a retry succeeds", err)
		w.recordEvent(warningEvent("", "FailedSync", message))
	}
	c.err, c.retryAt = err, w.now.Add(flushRetryPeriod)
}

// mayActWithoutFlush reports whether an irreversible action may start without a flush.
func (w *podWorker) mayActWithoutFlush() bool {
	return !w.hasUnpersistedDecisions() || w.checkpoint.err != nil && proceedsWithoutDisk(w.podState)
}

// proceedsWithoutDisk reports whether actions run although the flush failed. A full disk must not block termination
// or eviction, which free space.
func proceedsWithoutDisk(rec Record) bool {
	return rec.Phase != pod.PhaseSyncing || rec.Suspension != nil && rec.Suspension.Reason == pod.ReasonEvicted
}

// isIrreversible reports whether an action must wait for a flush. Creating a sandbox or a container needs no flush, because
// a restarted agent finds both by their attempt numbers.
func isIrreversible(a Action) bool {
	return a.Op != plan.OpSetUpVolumes && a.Op != plan.OpRefreshVolumes && a.Op != plan.OpCreateSandbox && a.Op != plan.OpCreateContainer
}

func (w *podWorker) hasUnpersistedDecisions() bool {
	return w.checkpoint.mayHaveStaleState || w.checkpoint.pod != w.pod && pod.NeedsCheckpoint(w.pod) ||
		decisionsChanged(w.checkpoint.podState, w.podState)
}

func (w *podWorker) hasUnpersistedProbeResults() bool {
	for name, c := range w.podState.Containers {
		if w.checkpoint.podState.Containers[name].Probed != c.Probed {
			return true
		}
	}
	return false
}

// hasUnpersistedPreStopResults reports whether a restarted agent would take a finished preStop hook as interrupted, and repeat it.
// The stop signal does not wait for that flush, because a slow or full disk would use up the grace period.
func (w *podWorker) hasUnpersistedPreStopResults() bool {
	for name, c := range w.podState.Containers {
		if c.PreStop.Stage == pod.HookDone && w.checkpoint.podState.Containers[name].PreStop.Stage != pod.HookDone {
			return true
		}
	}
	return false
}

// rollBackUnpersistedKillDecisions drops a decision to stop a container if the decision is not on disk and the worker has
// not acted on it. The spec may have changed while the disk was full, so the planner decides again.
func (w *podWorker) rollBackUnpersistedKillDecisions() {
	if w.checkpoint.flushes > 0 {
		return // the flush would write the reverted state, and the decision would count as stored (invariant INV-42)
	}
	started := w.background.started
	maps.DeleteFunc(started, func(id string, _ bool) bool {
		_, exists := w.cache.status.ByID(id)
		return !exists
	})
	for name, c := range w.podState.Containers {
		stored, reverted := w.checkpoint.podState.Containers[name], false
		// Replacing is the ID of a container that is being stopped so that it can be recreated.
		if id := c.Replacing; id != "" && id == c.Running && id != stored.Replacing && !started[id] {
			c.Replacing, reverted = stored.Replacing, true
		}
		plannedByThisAgent := c.PreStop.Mine
		if id := c.PreStop.ContainerID; id != "" && plannedByThisAgent && id != stored.PreStop.ContainerID && !started[id] {
			c.PreStop, reverted = stored.PreStop, true
		}
		if reverted {
			w.podState = w.podState.Clone()
			w.podState.SetContainer(name, c)
		}
	}
}

// decisionsChanged reports whether rec has a decision that must be flushed before the worker acts.
func decisionsChanged(stored, rec Record) bool {
	for name, c := range rec.Containers {
		if containerDecisionsChanged(stored.Containers[name], c) {
			return true
		}
	}
	return stored.Phase != rec.Phase ||
		stored.Sandbox.Abandoned != rec.Sandbox.Abandoned ||
		!reflect.DeepEqual(stored.Stop, rec.Stop) ||
		!reflect.DeepEqual(stored.Suspension, rec.Suspension) ||
		!reflect.DeepEqual(stored.Outcome, rec.Outcome) ||
		!reflect.DeepEqual(stored.RestartAll, rec.RestartAll) ||
		rec.Restart != nil && rec.Restart.Token != "" && !reflect.DeepEqual(stored.Restart, rec.Restart) ||
		resizeBegins(stored.Sandbox.Applied, rec.Sandbox.Applied)
}

func containerDecisionsChanged(stored, c pod.ContainerRecord) bool {
	return stored.Replacing != c.Replacing || stored.Retry != c.Retry || stored.Backoff != c.Backoff ||
		!reflect.DeepEqual(stored.Exit, c.Exit) || resizeBegins(stored.Applied, c.Applied) || baselineBegins(stored.Baseline, c.Baseline) ||
		hookAdvanced(stored.PostStart, c.PostStart) || hookAdvanced(stored.PreStop, c.PreStop)
}

// baselineBegins reports whether b covers another image or another sandbox. A run that the stored baseline does not cover could
// hide a change (invariant INV-48).
func baselineBegins(stored, b pod.Baseline) bool {
	isOtherRun := b.Image != stored.Image || b.Since.Boot != stored.Since.Boot
	return isOtherRun || b.SandboxID != "" && b.SandboxID != stored.SandboxID
}

// resizeBegins reports whether r has a new resize target (Intent). The target must be flushed, because containerd 1.6 does
// not report a container's resources.
func resizeBegins(stored, r *pod.AppliedResources) bool {
	return r != nil && r.Intent != nil && !reflect.DeepEqual(stored, r)
}

// hookAdvanced reports whether a hook reached a stage that must be flushed before the worker acts. Completion is no such stage.
func hookAdvanced(stored, h pod.HookRun) bool {
	changed := stored.ContainerID != h.ContainerID || stored.Stage != h.Stage || stored.Repeated != h.Repeated
	return changed && h.Stage != pod.HookDone && h.Stage != pod.HookNone
}
