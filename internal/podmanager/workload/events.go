package workload

import (
	"fmt"
	"slices"

	"nodelet.dev/nodelet/internal/apis/apps"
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
	once := func(warning bool, reason, format string, args ...any) {
		if !slices.Contains(state.Recorded, reason) {
			state.Recorded = append(slices.Clip(state.Recorded), reason)
			r.d.Events = append(r.d.Events, Event{Warning: warning, Reason: reason, Message: fmt.Sprintf(format, args...)})
		}
	}
	if state.FailedPod != "" || status.Reason == apps.ReasonPaused { // rollBack records its own event
		return
	}
	if !state.Complete {
		once(false, eventStarted, "Rolling out revision %s", revision)
	}
	switch {
	case status.Reason == apps.ReasonStuck:
		once(true, apps.ReasonStuck, "%s", status.Message)
	case state.Failed && !slices.Contains(state.Recorded, apps.ReasonStuck):
		once(true, eventFailed, "Revision %s keeps crashing, and reaches no further pod", revision)
	case status.Reason == apps.ReasonPartitioned:
		once(false, apps.ReasonPartitioned, "Revision %s: %s", revision, status.Message)
	case state.Complete && len(state.Recorded) > 0: // a rollout that an earlier release completed has none
		once(false, eventComplete, "Revision %s is rolled out", revision)
		state.Recorded = []string{eventStarted, eventComplete} // a scale-up can miss the deadline again
	}
}
