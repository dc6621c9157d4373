package pod

import "k8s.io/utils/ptr"

// The reasons of a [Suspension] for a drain and for a shutdown.
const (
	ReasonDrained    = "Drained"
	ReasonTerminated = "Terminated"
)

// IsMaintenance reports whether a pod was stopped for a drain or a shutdown, which is no fault of the pod.
func IsMaintenance(reason string) bool { return reason == ReasonDrained || reason == ReasonTerminated }

// Suspension is the state of a temporarily stopped pod. Its containers and sandbox are stopped in termination order,
// but its volumes and record are kept so that it can resume.
type Suspension struct {
	RequestedAt  Timestamp `json:"requestedAt"`
	GraceSeconds int64     `json:"graceSeconds"`
	// Deadline is the end of the grace period. It and GracePending are as in [Stop].
	Deadline     Timestamp `json:"deadline"`
	GracePending bool      `json:"gracePending,omitempty"`
	// Disrupts means that the node initiated the suspension.
	Disrupts bool   `json:"disrupts,omitempty"`
	Reason   string `json:"reason"`
	Message  string `json:"message,omitempty"`
}

// SuspendRequest asks a worker to suspend its pod.
type SuspendRequest struct {
	// GraceSeconds, if set, overrides the pod's grace period.
	GraceSeconds *int64
	Disrupts     bool
	// Reason is a CamelCase identifier, and Message a human-readable explanation.
	Reason  string
	Message string
	// Annotations are attached to the event for the suspension.
	Annotations map[string]string
}

// Equal reports whether two requests are equal, ignoring Annotations.
func (r SuspendRequest) Equal(other SuspendRequest) bool {
	sameGrace := ptr.Equal(r.GraceSeconds, other.GraceSeconds)
	return sameGrace && r.Disrupts == other.Disrupts && r.Reason == other.Reason && r.Message == other.Message
}
