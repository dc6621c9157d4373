package workload

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// Reasons of rollout events, besides those of apps.Status.
const (
	eventStarted  = "RolloutStarted"
	eventComplete = "RolloutComplete"
	eventFailed   = "RolloutFailed"
)

// recordEvents records each milestone of a rollout once.
func (r *replicas) recordEvents() {
	state, status, revision := r.state, &r.d.Status, r.declared.hash
	recordOnce := func(eventType, reason, format string, args ...any) {
		if !slices.Contains(state.RecordedEvents, reason) {
			state.RecordedEvents = append(slices.Clip(state.RecordedEvents), reason)
			r.d.Events = append(r.d.Events, plan.Event{Type: eventType, Reason: reason, Message: fmt.Sprintf(format, args...)})
		}
	}
	if state.FailedPod != "" || status.Reason == apps.ReasonPaused { // rollBack records its own event
		return
	}
	if !state.Complete {
		recordOnce(corev1.EventTypeNormal, eventStarted, "Rolling out revision %s", revision)
	}
	switch {
	case status.Reason == apps.ReasonProgressDeadlineExceeded:
		recordOnce(corev1.EventTypeWarning, apps.ReasonProgressDeadlineExceeded, "%s", status.Message)
	case state.Failed && !slices.Contains(state.RecordedEvents, apps.ReasonProgressDeadlineExceeded):
		recordOnce(corev1.EventTypeWarning, eventFailed, "Revision %s keeps crashing; no further pods are updated", revision)
	case status.Reason == apps.ReasonPartitioned:
		recordOnce(corev1.EventTypeNormal, apps.ReasonPartitioned, "Revision %s: %s", revision, status.Message)
	case state.Complete && len(state.RecordedEvents) > 0: // a rollout that an earlier release completed has none
		recordOnce(corev1.EventTypeNormal, eventComplete, "Revision %s is rolled out", revision)
		state.RecordedEvents = []string{eventStarted, eventComplete} // a scale-up can miss the deadline again
	}
}
