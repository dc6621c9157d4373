package plan

import (
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// builder accumulates the plan of one call of Compute. Each rule is a method.
type builder struct {
	Input
	rec    pod.Record // the record that will be stored
	active pod.Sandbox
	untold bool // the sandbox has not been resized to fit its containers yet
	plan   Plan
	// blocker is the container whose postStart hook must finish before another one starts, or "".
	blocker string
}

func (b *builder) do(a Action) { b.plan.Wave = append(b.plan.Wave, a) }

func (b *builder) background(a Action) { b.plan.Background = append(b.plan.Background, a) }

func (b *builder) wake(at pod.Timestamp) { b.plan.WakeAt = pod.Earliest(b.plan.WakeAt, at) }

func (b *builder) wait(container, reason, message string) {
	b.waitUntil(pod.Timestamp{}, container, reason, message)
}

func (b *builder) waitUntil(at pod.Timestamp, container, reason, message string) {
	b.plan.Why = append(b.plan.Why, pod.Wait{Container: container, Reason: reason, Message: message, Until: at})
}

func (b *builder) event(container, kind, reason, message string) {
	b.plan.Events = append(b.plan.Events, Event{Container: container, Type: kind, Reason: reason, Message: message})
}

// backingOff reports whether a failure's back-off is still running, and schedules a wake-up for its end.
func (b *builder) backingOff(f *pod.Failure) bool {
	if f == nil || f.Until.Until(b.Now) <= 0 {
		return false
	}
	b.wake(f.Until)
	return true
}

// enter moves the record to the next phase.
func (b *builder) enter(next pod.Phase) { b.rec.Phase = b.rec.Phase.To(next) }

// pastDeadline ends a pod that outlived activeDeadlineSeconds (INV-28).
func (b *builder) pastDeadline() bool {
	limit := b.Pod.Spec.ActiveDeadlineSeconds
	if limit == nil {
		return false
	}
	at := b.rec.Started.Add(seconds(*limit))
	if at.Until(b.Now) > 0 {
		b.wake(at)
		return false
	}
	b.rec.Outcome = &pod.Outcome{
		Phase:   corev1.PodFailed,
		Reason:  "DeadlineExceeded",
		Message: "Pod was active on the node longer than the specified deadline",
	}
	b.event("", corev1.EventTypeNormal, "DeadlineExceeded", b.rec.Outcome.Message)
	b.finish()
	return true
}

// finish terminates a pod that has nothing left to run.
func (b *builder) finish() {
	b.rec = RequestStop(b.rec, b.Pod, pod.StopRequest{}, b.Now)
	b.beginTermination()
}

func (b *builder) beginTermination() {
	b.enter(pod.PhaseTerminating)
	b.rec.PendingResize, b.rec.Resizing, b.rec.InPlace, b.rec.RestartAll = nil, nil, nil, nil
	if !b.rec.Restart.Over() {
		giveUp(b.ownRestart(), podEnds, b.Now)
	}
	b.plan.Wave, b.plan.Background, b.plan.Why, b.plan.WakeAt = nil, nil, nil, pod.Timestamp{}
	b.terminate()
}
