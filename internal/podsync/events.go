package podsync

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// actionEvent tells the user how an action in the background ended, if there is anything to
// tell.
func actionEvent(r ActionResult) (plan.Event, bool) {
	a, class := r.Action, pod.ClassOf(r.Err)
	switch {
	case a.Op == plan.OpPullImage:
		return pullEvent(r)
	case r.Err == nil, class == pod.ClassCancelled:
		return plan.Event{}, false
	case a.Op == plan.OpStopContainer:
		return resultEvent(plan.Result{Action: a, Err: r.Err})
	}
	e := plan.Event{
		Container: a.Container, Type: corev1.EventTypeWarning,
		Reason: plan.ReasonPreStopFailed, Message: "PreStop hook failed: " + r.Err.Error(),
	}
	if a.Op == plan.OpPostStart {
		e.Reason, e.Message = plan.ReasonPostStartFailed, "PostStart hook failed: "+r.Err.Error()
	}
	return e, class != pod.ClassUnavailable // that the runtime is away is told once, on the node
}

func pullEvent(r ActionResult) (plan.Event, bool) {
	e := plan.Event{Container: r.Action.Container, Type: corev1.EventTypeNormal, Reason: "Pulled"}
	switch {
	case pod.ClassOf(r.Err) == pod.ClassCancelled:
		return e, false
	case r.Err != nil:
		e.Type, e.Reason = corev1.EventTypeWarning, "Failed"
		switch pod.ReasonOf(r.Err, "") {
		case "ErrImageNeverPull":
			e.Reason = "ErrImageNeverPull"
		case "ImageInspectError", "InvalidImageName":
			e.Reason = "InspectFailed"
		}
		e.Message = fmt.Sprintf("Failed to pull image %q: %v", r.Action.Image, r.Err)
	case r.Image.Instead != nil:
		e.Type, e.Reason = corev1.EventTypeWarning, "PullFallback"
		e.Message = fmt.Sprintf("Using the copy of image %q that is on this machine, which may be old: %v", r.Action.Image, r.Image.Instead)
	case r.Image.Present:
		e.Message = fmt.Sprintf("Container image %q already present on machine and can be accessed by the pod", r.Action.Image)
	default:
		e.Message = fmt.Sprintf("Successfully pulled image %q in %v (%v including waiting). Image size: %d bytes.",
			r.Action.Image, r.Image.Took.Round(1e6), r.Image.Waited.Round(1e6), r.Image.SizeBytes)
	}
	return e, true
}

// waveEvents tells the user about the results of a wave.
func waveEvents(results []plan.Result) []plan.Event {
	var list []plan.Event
	for _, r := range results {
		class := pod.ClassOf(r.Err)
		if class == pod.ClassCancelled || r.FallsBack() || (class == pod.ClassConflict && r.Action.Op == plan.OpStartContainer) {
			continue
		}
		if e, ok := resultEvent(r); ok {
			list = append(list, e)
		}
	}
	return list
}

func resultEvent(r plan.Result) (plan.Event, bool) {
	e := plan.Event{Container: r.Action.Container, Type: corev1.EventTypeNormal}
	if r.Err == nil {
		switch r.Action.Op {
		case plan.OpCreateContainer:
			e.Reason, e.Message = "Created", "Container created"
		case plan.OpStartContainer:
			e.Reason, e.Message = "Started", "Container started"
		default:
			return e, false
		}
		return e, true
	}
	e.Type = corev1.EventTypeWarning
	e.Message = r.Err.Error()
	switch r.Action.Op {
	case plan.OpSetUpVolumes, plan.OpRefreshVolumes:
		e.Reason = "FailedMount"
	case plan.OpTearDownVolumes:
		e.Reason = "FailedUnMount"
	case plan.OpCreateSandbox:
		e.Reason = "FailedCreatePodSandBox"
		if pod.ClassOf(r.Err) == pod.ClassNetwork {
			e.Reason = "NetworkNotReady"
		}
	case plan.OpResizeSandbox, plan.OpResizeContainer:
		e.Reason = "ResizeError"
	case plan.OpCreateContainer, plan.OpStartContainer:
		e.Reason, e.Message = "Failed", "Error: "+r.Err.Error()
	default:
		e.Reason = "FailedKillPod"
	}
	return e, true
}
