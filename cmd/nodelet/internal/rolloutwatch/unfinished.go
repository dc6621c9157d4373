package rolloutwatch

import (
	"cmp"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source/manifests"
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
	case s.Reason == apps.ReasonInterrupted, s.Reason == apps.ReasonNotUpgradable: // the message has the advice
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

// supersededError returns the error for a release that a later release has replaced during the wait. r has the later release's state.
func (w *Waiter) supersededError(r *watchedRollout, release int) error {
	serving := r.state.Serving
	if r.state.Phase == apps.RolloutComplete {
		serving = apps.Serving{Effect: "the later release has rolled out"}
	}
	return w.abandonedError(r.ref, "Superseded", &apps.Verdict{
		Serving: serving, Release: release, ShortCause: "it was changed again while waiting for its rollout",
		Remedies: []string{"nodelet rollout status " + r.ref.String() + " waits for the later release"},
	})
}

// removedError returns the error for a rollout whose object has disappeared during the wait.
func (w *Waiter) removedError(r *watchedRollout) error {
	return w.abandonedError(r.ref, "NotFound", &apps.Verdict{
		Serving: apps.Serving{Effect: "its pods are being deleted", Down: true}, Release: r.state.Release,
		ShortCause: "it was removed while waiting for its rollout", Remedies: []string{"apply it again if that was a mistake"},
	})
}

// abandonedError returns the error for a release that the agent no longer rolls out.
func (w *Waiter) abandonedError(ref manifests.Ref, reason string, v *apps.Verdict) error {
	text := printable.Sentence(v.ShortCause, v.Serving.Effect, printable.Sentence(v.Remedies...))
	err := fmt.Errorf("%s %s: %s: %s", ref, failed, reason, printable.Line(text))
	if cli.WidthOf(w.errOut) == 0 {
		return err
	}
	return &blockError{err, &verdictBlock{Verdict: v, object: ref, outcome: failed, reason: reason}}
}
