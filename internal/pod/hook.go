package pod

import (
	"encoding/json"

	corev1 "k8s.io/api/core/v1"
)

// HookKind is the type of a lifecycle hook.
type HookKind uint8

// The kinds of hooks.
const (
	PostStart HookKind = iota + 1
	PreStop
)

// HookOf returns the container's hook of the given kind, or nil.
func HookOf(c *corev1.Container, kind HookKind) *corev1.LifecycleHandler {
	switch {
	case c.Lifecycle == nil:
		return nil
	case kind == PostStart:
		return c.Lifecycle.PostStart
	case kind == PreStop:
		return c.Lifecycle.PreStop
	}
	return nil
}

// HookStage is the progress of a lifecycle hook.
type HookStage uint8

// The stages of a hook. HookPending means that the hook has yet to start: its container is about to start, or the
// runtime was unavailable.
const (
	HookNone HookStage = iota
	HookPending
	HookStarted
	HookDone
	HookFailed
)

// String returns the stage in lower case.
func (s HookStage) String() string {
	switch s {
	case HookNone:
		return "none"
	case HookPending:
		return "pending"
	case HookStarted:
		return "started"
	case HookDone:
		return "done"
	case HookFailed:
		return "failed"
	}
	return "none"
}

// HookRun is the state of one hook of one container instance. It is stored so that a restarted agent knows whether the
// hook has to run.
type HookRun struct {
	ContainerID string    `json:"containerID"`
	Stage       HookStage `json:"stage"`
	// Until is the end of the grace period that a preStop hook shares with the stop signal. It is zero while that period is pending.
	Until Timestamp `json:"until,omitzero"`
	// Message is the error of a failed hook.
	Message string `json:"message,omitempty"`
	// Repeated means that a preStop hook was interrupted, and has been granted its second and last run.
	Repeated bool `json:"repeated,omitempty"`
	// Mine means that this agent process started the hook and awaits its result. Any other started hook was interrupted.
	Mine bool `json:"-"`
	// Again is the time of the next attempt after the runtime was unavailable.
	Again Timestamp `json:"-"`
}

// EncodeHandler encodes a hook for a container annotation.
func EncodeHandler(h *corev1.LifecycleHandler) (string, error) {
	text, err := json.Marshal(h)
	return string(text), err
}

// DecodeHandler is the inverse of EncodeHandler. It returns nil for empty or invalid input, which must not prevent the
// container from stopping.
func DecodeHandler(text string) *corev1.LifecycleHandler {
	if text == "" {
		return nil
	}
	var h corev1.LifecycleHandler
	if err := json.Unmarshal([]byte(text), &h); err != nil {
		return nil
	}
	return &h
}
