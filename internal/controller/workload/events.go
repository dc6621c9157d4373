package workload

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
)

// The reasons of rollout events. Other rollout events use a reason of [apps.Status].
const (
	eventStarted  = "RolloutStarted"
	eventComplete = "RolloutComplete"
)

// recordEvents records each milestone of a rollout once.
func (r *reconciler) recordEvents() {
	rollout := r.rollout
	status := &r.out.Status
	if r.failed() {
		report := r.report()
		if rollout.ReleaseState.HasStopped() {
			r.recordOnce(corev1.EventTypeWarning, report.EventReason, "Revision %s: %s", r.declared.hash, report.Message)
		} else {
			r.recordOnce(corev1.EventTypeNormal, eventStarted, "Trying revision %s again", r.declared.hash)
		}
		return
	}
	if status.Reason == apps.ReasonPaused || r.awaitsHook {
		return
	}
	if !rollout.Complete {
		r.recordOnce(corev1.EventTypeNormal, eventStarted, "Rolling out revision %s", r.declared.hash)
	}
	switch {
	case status.Reason == apps.ReasonProgressDeadlineExceeded:
		r.recordOnce(corev1.EventTypeWarning, apps.ReasonProgressDeadlineExceeded, "%s", status.Message)
	case status.Reason == apps.ReasonPartitioned:
		r.recordOnce(corev1.EventTypeNormal, apps.ReasonPartitioned, "Revision %s: %s", r.declared.hash, status.Message)
	case rollout.Complete && len(rollout.RecordedEvents) > 0: // the list is empty if an earlier nodelet version completed the rollout
		r.recordOnce(corev1.EventTypeNormal, eventComplete, "Revision %s is rolled out", r.declared.hash)
		rollout.RecordedEvents = []string{eventStarted, eventComplete} // a scale-up can miss the deadline again
	}
}

// recordOnce records an event, unless the rollout has already recorded an event with this reason.
func (r *reconciler) recordOnce(eventType, reason, format string, args ...any) {
	if r.rollout.hasRecorded(reason) {
		return
	}
	r.rollout.RecordedEvents = append(slices.Clip(r.rollout.RecordedEvents), reason) // the input shares the slice
	r.out.recordEvent(eventType, reason, fmt.Sprintf(format, args...))
}

func (r *Rollout) hasRecorded(reason string) bool { return slices.Contains(r.RecordedEvents, reason) }
