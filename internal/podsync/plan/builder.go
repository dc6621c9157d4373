package plan

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// builder accumulates the plan of one call of Compute. Each rule is a method.
type builder struct {
	Input
	rec             pod.Record  // the record that will be stored
	sandbox         pod.Sandbox // the active sandbox; zero unless the pod has a usable one
	sandboxTooSmall bool        // the sandbox must grow before its containers are resized
	plan            Plan
	// postStartBlocker is the container whose postStart hook must finish before another one starts, or "".
	postStartBlocker string
	checks           []pod.CheckRequest
}

// addAction adds an action to Wave, the batch that runs now.
func (b *builder) addAction(a Action) { b.plan.Wave = append(b.plan.Wave, a) }

func (b *builder) hasAction(op Op) bool {
	return slices.ContainsFunc(b.plan.Wave, func(a Action) bool { return a.Op == op })
}

func (b *builder) addBackground(a Action) { b.plan.Background = append(b.plan.Background, a) }

func (b *builder) requeueAt(at pod.Timestamp) { b.plan.WakeAt = pod.Earliest(b.plan.WakeAt, at) }

func (b *builder) setWaiting(container, reason, message string) {
	b.setWaitingUntil(pod.Timestamp{}, container, reason, message)
}

func (b *builder) setWaitingUntil(at pod.Timestamp, container, reason, message string) {
	b.plan.Why = append(b.plan.Why, pod.Wait{Container: container, Reason: reason, Message: message, Until: at})
}

// setFailed reports the failure that a container or the pod waits for.
func (b *builder) setFailed(container string, f *pod.Failure) {
	b.setFailedUntil(pod.Timestamp{}, container, f)
}

func (b *builder) setFailedUntil(at pod.Timestamp, container string, f *pod.Failure) {
	b.plan.Why = append(b.plan.Why, pod.Wait{Container: container, Reason: f.Reason, Message: f.Message, Cause: f.Cause, Until: at})
}

func (b *builder) recordEvent(container, eventType, reason, message string) {
	b.plan.Events = append(b.plan.Events, Event{Container: container, Type: eventType, Reason: reason, Message: message})
}

// inBackoff reports whether a failed operation is still in back-off, and schedules a sync for the expiry.
func (b *builder) inBackoff(f *pod.Failure) bool {
	if f == nil || f.Until.Until(b.Now) <= 0 {
		return false
	}
	b.requeueAt(f.Until)
	return true
}

func (b *builder) setPhase(next pod.Phase) { b.rec.Phase = b.rec.Phase.To(next) }

// enforceActiveDeadline fails a pod that has exceeded activeDeadlineSeconds, and reports whether it did (INV-28).
func (b *builder) enforceActiveDeadline() bool {
	limit := b.Pod.Spec.ActiveDeadlineSeconds
	if limit == nil {
		return false
	}
	at := activeSince(&b.rec).Add(seconds(*limit))
	if at.Until(b.Now) > 0 {
		b.requeueAt(at)
		return false
	}
	b.rec.Outcome = &pod.Outcome{
		Phase:   corev1.PodFailed,
		Reason:  "DeadlineExceeded",
		Message: "Pod was active on the node longer than the specified deadline",
	}
	b.recordEvent("", corev1.EventTypeNormal, "DeadlineExceeded", b.rec.Outcome.Message)
	b.finishPod()
	return true
}

// finishPod terminates a pod that has nothing left to run.
func (b *builder) finishPod() {
	b.rec = RequestStop(b.rec, b.Pod, pod.StopRequest{}, b.Now)
	b.beginTermination()
}

func (b *builder) beginTermination() {
	b.setPhase(pod.PhaseTerminating)
	b.rec.PendingResize, b.rec.Resizing, b.rec.InPlace, b.rec.RestartAll = nil, nil, nil, nil
	if !b.rec.Restart.Finished() {
		abortRestart(b.mutableRestart(), messagePodTerminating, b.Now)
	}
	b.plan.Wave, b.plan.Background, b.plan.Why, b.plan.WakeAt = nil, nil, nil, pod.Timestamp{}
	b.syncTerminating()
}
