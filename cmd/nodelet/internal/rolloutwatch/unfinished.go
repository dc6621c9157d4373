package rolloutwatch

import (
	"cmp"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
)

// This file has the verdict for the ends of a wait on which the agent has none, such as a timeout or a release that cannot start.

// verdict returns the agent's verdict, or else one from what the wait has seen.
func (r *watchedRollout) verdict() *apps.Verdict {
	s := r.state
	if s.Verdict != nil {
		return s.Verdict
	}
	return &apps.Verdict{Serving: s.Serving, Release: s.Release, ShortCause: r.shortCause(), Remedies: r.remedies()}
}

// shortCause returns the progress or the failure, and the fault of the pod that blocks the rollout.
func (r *watchedRollout) shortCause() string {
	s, p := r.state, r.latest.pod
	if p.Name == "" || s.Reason == string(corev1.PodFailed) { // the message of a failed Pod is its fault
		return cmp.Or(s.Message, s.Reason)
	}
	progress := s.Message
	if s.Progress.Total > 0 { // the message would name the pod twice
		progress = printable.Sentence(s.Progress.String(), s.Progress.Obstacle)
	}
	why := p.Why + p.Expiry.Countdown(time.Now())
	if p.Why == "" && p.LastExit != "" {
		why = p.LastExit
	}
	return printable.Sentence(progress, "pod "+p.Name+": "+cli.WithDetail(p.Status, why))
}

// remedies says what happens next, and what the user can do.
func (r *watchedRollout) remedies() []string {
	switch s := r.state; {
	case s.IsRejected:
		return []string{"the manifest is not in force", "correct it and apply again"}
	case s.Reason == apps.ReasonInvalidImage:
		return []string{"correct the image name and apply again"}
	case s.Reason == apps.ReasonInterrupted: // the message has the advice
		return nil
	case r.hasFailed() && (s.Kind == "Job" || s.Kind == apis.KindPod):
		return []string{"it does not run again by itself", "correct it, or delete it and apply it again"}
	case s.Phase == apps.RolloutPaused:
		return []string{"see nodelet status " + r.ref.String()}
	case s.Awaited.Kind == pod.AwaitedImage:
		return []string{"the agent keeps trying", "make " + s.Awaited.String() + " available, or correct the release"}
	case s.Awaited.Kind != "":
		return []string{"the agent keeps trying", "provide " + s.Awaited.String() + ", or correct the release"}
	case s.Hook != apps.Key{}:
		return []string{"see nodelet logs " + s.Hook.String(), "nodelet rollout status " + r.ref.String() + " waits again"}
	case r.hasFailed(), r.latest.pod.LastExit != "":
		return []string{"the agent keeps trying", "correct the release, or what it depends on"}
	}
	return []string{"nodelet rollout status " + r.ref.String() + " waits again"}
}

// describe returns the end of the wait for a pipe: the reason with the verdict on one line, and then the pod and its log.
func (r *watchedRollout) describe() string {
	text := describeReason(r.state)
	if r.state.Verdict == nil && r.state.Failure == nil { // otherwise the message is the verdict
		text = printable.Sentence(text, printable.Line(printable.Sentence(r.state.Serving.Effect, printable.Sentence(r.remedies()...))))
	}
	if r.latest.pod.Name != "" {
		text += "\n" + r.latest.String()
	}
	return text
}
