package pod

import (
	"cmp"
	"time"

	"k8s.io/apimachinery/pkg/util/duration"
)

// Wait is a reason why a pod or container has not reached its desired state.
type Wait struct {
	Container string `json:"container,omitempty"` // empty for the pod as a whole
	Reason    string `json:"reason"`              // the reason in the container status
	Message   string `json:"message,omitempty"`
	// Cause has no text if Message already begins with the cause, or if an older version has stored the failure.
	Cause Cause `json:"cause,omitzero"`
	// Until is when the wait expires, or zero if unknown.
	Until Timestamp `json:"until,omitzero"`
}

// ReasonUpdateBlocked is the waiting reason of a container whose in-place update is blocked by another container of the
// pod.
const ReasonUpdateBlocked = "SwapWaits"

// Why explains the wait, beginning with its cause.
func (w Wait) Why() string { return cmp.Or(w.Cause.String(), w.Message) }

// StatusMessage returns the message for the API. Its time is absolute, so that the status does not change every second.
func (w Wait) StatusMessage() string {
	if w.Until.IsZero() {
		return w.Message
	}
	return w.Message + "; " + w.Expiry().verb() + " at " + w.Until.Wall.UTC().Format(time.RFC3339)
}

// Expiry is the end of a back-off or of a grace period. Reason is the reason of the [Wait].
type Expiry struct {
	Reason string    `json:"reason"`
	At     time.Time `json:"at"`
}

// Expiry returns the end of the wait, or the zero value if the end is unknown.
func (w Wait) Expiry() Expiry {
	if w.Until.IsZero() {
		return Expiry{}
	}
	return Expiry{w.Reason, w.Until.Wall.UTC()}
}

func (e Expiry) verb() string {
	return cmp.Or(map[string]string{"CrashLoopBackOff": "restarts", "Terminating": "grace period ends"}[e.Reason], "next try")
}

// Countdown returns a clause such as "; restarts in 25s", or "" for the zero value.
func (e Expiry) Countdown(now time.Time) string {
	if e.At.IsZero() {
		return ""
	}
	left := max(e.At.Sub(now), 0).Round(time.Second)
	shown := duration.HumanDuration(left)
	if e.Reason == "Terminating" { // keeps its seconds, so that a long period visibly counts down
		shown = left.String()
	}
	return "; " + e.verb() + " in " + shown
}
