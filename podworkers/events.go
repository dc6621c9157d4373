package podworkers

import (
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
	"nodelet.dev/nodelet/runtime"
)

// recordEvent sends an event to the sink, unless the event is zero.
func (w *podWorker) recordEvent(e Event) {
	if e != (Event{}) {
		w.config.Sink.Event(w.pod, e)
	}
}

func normalEvent(container, reason, message string) Event {
	return Event{Container: container, Type: corev1.EventTypeNormal, Reason: reason, Message: message}
}

func warningEvent(container, reason, message string) Event {
	return Event{Container: container, Type: corev1.EventTypeWarning, Reason: reason, Message: message}
}

func hookWarning(a Action, problem string) Event {
	if a.Op == plan.OpPostStart {
		return warningEvent(a.Container, plan.ReasonPostStartFailed, "PostStart hook "+problem)
	}
	return warningEvent(a.Container, plan.ReasonPreStopFailed, "PreStop hook "+problem)
}

// resultEvent returns the event for the result of an action, or the zero event.
func resultEvent(r ActionResult) Event {
	switch a, class := r.Action, pod.ClassOf(r.Err); {
	case r.Err == nil && a.Op == plan.OpCreateContainer:
		return normalEvent(a.Container, "Created", "Container created")
	case r.Err == nil && a.Op == plan.OpStartContainer:
		return normalEvent(a.Container, "Started", "Container started")
	case r.Err == nil, class == pod.ClassCancelled, r.NeedsEntrypointFallback(), class == pod.ClassConflict && a.Op == plan.OpStartContainer:
		return Event{}
	default:
		return failureEvent(a, r.Err)
	}
}

func failureEvent(a Action, err error) Event {
	e := warningEvent(a.Container, "Failed", err.Error())
	summary := pod.CauseOf(err).String()
	switch a.Op {
	case plan.OpSetUpVolumes, plan.OpRefreshVolumes:
		e.Reason = "FailedMount"
	case plan.OpTearDownVolumes:
		e.Reason = "FailedUnMount"
	case plan.OpCreateSandbox:
		e.Reason = "FailedCreatePodSandBox"
		if pod.ClassOf(err) == pod.ClassNetwork {
			e.Reason = "NetworkNotReady"
		}
	case plan.OpPullImage:
		switch pod.ReasonOf(err, "") {
		case runtime.ReasonNeverPull:
			e.Reason = runtime.ReasonNeverPull
		case runtime.ReasonInspectImage, runtime.ReasonInvalidImage:
			e.Reason = "InspectFailed"
		}
		e.Message = fmt.Sprintf("Failed to pull image %q: %v", a.Image, err)
	case plan.OpCreateContainer, plan.OpStartContainer:
		e.Message = "Error: " + err.Error()
	case plan.OpPostStart, plan.OpPreStop:
		if pod.ClassOf(err) == pod.ClassUnavailable { // a runtime outage is reported for the node
			return Event{}
		}
		e, summary = hookWarning(a, "failed: "+err.Error()), hookWarning(a, "failed: "+summary).Message
	case plan.OpResizeSandbox, plan.OpResizeContainer:
		e.Reason = "ResizeError"
	default:
		e.Reason = "FailedKillPod"
	}
	e.Summary = summary
	return e
}

func pulledEvent(a Action, image runtime.Image) Event {
	switch pullErr := image.Instead; {
	case a.Early && image.Present:
		return Event{}
	case pullErr != nil:
		return warningEvent(a.Container, "PullFallback",
			fmt.Sprintf("Using the local copy of image %q, which may be outdated: %v", a.Image, pullErr))
	case image.Present:
		return normalEvent(a.Container, "Pulled",
			fmt.Sprintf("Container image %q already present on machine and can be accessed by the pod", a.Image))
	}
	return normalEvent(a.Container, "Pulled", fmt.Sprintf("Successfully pulled image %q in %v (%v including waiting). Image size: %d bytes.",
		a.Image, image.Took.Round(time.Millisecond), (image.Took+image.Waited).Round(time.Millisecond), image.SizeBytes))
}
