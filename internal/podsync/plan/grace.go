package plan

import (
	"errors"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// This file decides when a grace period begins (INV-5). A grace period is pending from its request until the first plan, which
// needs a status from the runtime. It becomes pending again in two cases, in which the kubelet also starts over:
//
//   - A preStop hook or a stop signal is due, and cannot be delivered.
//   - A preStop hook is interrupted, because the agent exits or the runtime disconnects. This applies once to each container
//     instance, so that an agent or a runtime that keeps crashing cannot extend a stop forever.
//
// No other interruption moves a deadline, and nothing moves one while the machine shuts down.

// The errors by which a worker reports how a runtime outage affected an action. The worker must inspect the pod before the next plan.
var (
	// ErrNotDelivered means that the hook or the stop did not begin.
	ErrNotDelivered = errors.New("the container runtime is unavailable")
	// ErrInterrupted means that the hook began, and that its outcome is unknown.
	ErrInterrupted = errors.New("lost the connection to the container runtime")
)

// PostponeGracePeriod returns the record in which the grace period of the named container begins with the next plan. If the whole
// pod is stopping, its containers share that period.
func PostponeGracePeriod(rec pod.Record, container string) pod.Record {
	rec = rec.Clone()
	switch {
	case rec.Stop != nil:
		stop := *rec.Stop
		stop.GracePending = true
		rec.Stop = &stop
	case rec.Suspension != nil:
		suspension := *rec.Suspension
		suspension.GracePending = true
		rec.Suspension = &suspension
	}
	for name, cr := range rec.Containers {
		if stopsWholePod(&rec) || name == container {
			cr.PreStop.Until = pod.Timestamp{}
			rec.SetContainer(name, cr)
		}
	}
	rec.Sandbox.Until = pod.Timestamp{}
	return rec
}

func stopsWholePod(rec *pod.Record) bool {
	return rec.Stop != nil || rec.Suspension != nil || !rec.Sandbox.Until.IsZero()
}

// resumeStops postpones the grace period of each container whose hook or signal is still to be delivered after an interruption.
// It precedes all other rules, because the containers of a pod may share that period.
func (b *builder) resumeStops() {
	for _, c := range b.Observed.Containers {
		if c.State != pod.StateRunning {
			continue
		}
		if hook := b.resumePreStop(c); hook == pod.HookPending || b.missedSignal(c, hook) {
			b.rec = PostponeGracePeriod(b.rec, c.Name)
		}
	}
}

// resumePreStop resets the preStop hook of an instance if it was interrupted for the first time, and returns its stage.
func (b *builder) resumePreStop(c pod.Container) pod.HookStage {
	cr := b.rec.Container(c.Name)
	h := &cr.PreStop
	if h.ContainerID != c.ID {
		return pod.HookNone
	}
	if wasInterrupted(h) && !h.Repeated {
		h.Stage, h.Repeated = pod.HookPending, true
		b.rec.SetContainer(c.Name, cr)
		b.recordEvent(c.Name, corev1.EventTypeWarning, ReasonPreStopFailed, "PreStop hook was interrupted, and runs once more")
	}
	return h.Stage
}

// missedSignal reports whether the stop signal of an instance became due while the runtime or the agent was away, and nothing
// was planned: its hook ended, or the containers that stop before it exited. An instance whose stop was interrupted has had its signal.
func (b *builder) missedSignal(c pod.Container, hook pod.HookStage) bool {
	switch {
	case hook == pod.HookStarted || b.rec.Container(c.Name).StopFailure != nil:
		return false
	case stopsWholePod(&b.rec):
		return b.mayStop(c) && (b.AfterOutage || b.FirstPlan && b.waitedInStoredRecord(c))
	default:
		return b.AfterOutage && hook == pod.HookDone
	}
}

// waitedInStoredRecord reports whether a sidecar was still waiting for its turn when the previous agent last planned.
func (b *builder) waitedInStoredRecord(c pod.Container) bool {
	return slices.ContainsFunc(b.Observed.Containers, func(other pod.Container) bool {
		return b.Record.Container(other.Name).Running == other.ID && b.stopsBefore(other, c)
	})
}

// terminationDeadline begins the grace period of a terminating pod if it is pending, and returns its end.
func (b *builder) terminationDeadline() pod.Timestamp {
	if stop := *b.rec.Stop; stop.GracePending {
		stop.GracePending, stop.Deadline = false, b.newDeadline(stop.GraceSeconds, stop.Deadline)
		b.rec.Stop = &stop
	}
	return b.rec.Stop.Deadline
}

// suspensionDeadline is terminationDeadline for a suspended pod.
func (b *builder) suspensionDeadline() pod.Timestamp {
	if s := *b.rec.Suspension; s.GracePending {
		s.GracePending, s.Deadline = false, b.newDeadline(s.GraceSeconds, s.Deadline)
		b.rec.Suspension = &s
	}
	return b.rec.Suspension.Deadline
}

// newDeadline returns the end of a grace period that begins now. A shutdown keeps the current one, because the machine does not wait.
func (b *builder) newDeadline(graceSeconds int64, current pod.Timestamp) pod.Timestamp {
	suspended := b.rec.Suspension != nil && b.rec.Suspension.Reason == pod.ReasonTerminated
	terminated := b.rec.Stop != nil && b.rec.Stop.Reason == pod.ReasonTerminated
	if suspended || terminated {
		return current
	}
	return b.Now.Add(seconds(graceSeconds))
}
