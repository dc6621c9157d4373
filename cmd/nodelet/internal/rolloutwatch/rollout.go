package rolloutwatch

import (
	"cmp"
	"context"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/duration"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// Every pod is unready for a moment, so its reason is printed only after causeDelay, and a changing one at most every causePeriod.
const (
	causeDelay  = 5 * time.Second
	causePeriod = 15 * time.Second
)

// watchedRollout is the state of one rollout, with the diagnostics of the pod that it waits for.
type watchedRollout struct {
	ref    manifests.Ref
	state  agentapi.Rollout
	latest diagnostics
	readAt time.Time
	// reportedCrashes has the containers whose crash was printed.
	reportedCrashes   map[string]bool
	reportedCrashLoop bool
	// statusSince is when the pod got its present status. reportedCause is the last result of newCause.
	statusSince, reportedAt time.Time
	reportedCause           string
	reportedMissingImage    bool
	announcedRollback       bool
	progress                terminalProgress
	// isReplaced means that the release was replaced or removed during the wait for a rollback, so that its last state stands.
	isReplaced bool
}

// diagnostics is a pod that blocks a rollout, and the last log lines of its failing container.
type diagnostics struct {
	pod       agentapi.RolloutPod
	container string
	log       []string
}

func newWatchedRollout(ref manifests.Ref) *watchedRollout {
	return &watchedRollout{ref: ref, reportedCrashes: map[string]bool{}}
}

func (r *watchedRollout) observe(ctx context.Context, c *client.Client, state agentapi.Rollout) {
	before := r.state
	r.state = state
	if state.Pod.Name != before.Pod.Name || state.Pod.Status != before.Pod.Status {
		r.statusSince = time.Now()
	}
	if state.Failure != nil || state.Reason == apps.ReasonRolledBack { // the pod may run the restored revision
		r.latest = diagnostics{container: r.latest.container, log: r.latest.log}
		r.completeFailure()
		return
	}
	if state.Revision != before.Revision || !r.latest.explain(state) {
		r.latest = diagnostics{}
	}
	if name := state.Pod.Container; name != "" && name != r.latest.container {
		r.latest = diagnostics{container: name}
	}
	// The restart after a crash is less informative than the crash.
	if r.latest.pod.LastExit == "" || state.Pod.State != agentapi.PodCreating {
		r.latest.pod = cmp.Or(state.Pod, r.latest.pod)
	}
	if state.Pod.Container != "" && (state.Pod != before.Pod || state.Phase != before.Phase || time.Since(r.readAt) >= excerptPeriod) {
		r.refreshLog(ctx, c)
	}
}

// explain reports whether the diagnostics still say why a rollout is in the given state. If that state names no pod, only a crash or a
// failure keeps them, because the pod may have become ready.
func (d diagnostics) explain(state agentapi.Rollout) bool {
	if state.Pod.Name != "" {
		return state.Pod.Name == d.pod.Name
	}
	return d.pod.LastExit != "" || state.Phase == apps.RolloutFailed
}

// refreshLog keeps the previous lines if the container has none, as right after a restart.
func (r *watchedRollout) refreshLog(ctx context.Context, c *client.Client) {
	if log := readLog(ctx, c, r.state.Pod); len(log) > 0 {
		r.latest.log = log
	}
	r.readAt = time.Now()
}

// newCrash returns a line for the first crash of each container, and otherwise "". A crash does not fail the rollout, because many
// programs exit until their database is up. The log comes with the verdict.
func (r *watchedRollout) newCrash(isTerminal bool) string {
	p := r.state.Pod
	if p.LastExit == "" || r.reportedCrashes[p.Container] {
		return ""
	}
	r.reportedCrashes[p.Container] = true
	podRef, logOf := manifests.NewRef("Pod", p.Namespace, p.Name), r.ref.String()
	if r.state.Kind == kruise.Kind {
		logOf = podRef.String() + " -c " + p.Container
	}
	text := cli.WithDetail(p.Status, p.Why)
	if isTerminal {
		text = cmp.Or(p.Why, p.Status)
	}
	return fmt.Sprintf("%s: %s; see nodelet logs %s --history\n", podRef, printable.Line(text), logOf)
}

// newCrashLoop explains once why the wait continues although a container keeps crashing. It is for the releases that their crashes do
// not fail, such as a first install. A release that can be rolled back gets its verdict instead.
func (r *watchedRollout) newCrashLoop(timeout time.Duration) string {
	if !r.state.Pod.KeepsCrashing || r.state.Unproven || r.state.Kind == kruise.Kind || r.reportedCrashLoop {
		return ""
	}
	r.reportedCrashLoop = true
	return fmt.Sprintf("%s keeps crashing.\n%s\n"+
		"It may only need something that is still starting, such as a database, so this command waits %s.\n"+
		"You can interrupt it with Ctrl-C; the agent keeps trying. If the release is wrong, correct it and apply again.\n",
		r.ref, r.latest, r.describeLimit(timeout))
}

// newCause returns a line with the reason why the pod is not ready, unless that was printed or may pass by itself. newCrash
// reports exits.
func (r *watchedRollout) newCause(now time.Time) string {
	p := r.state.Pod
	isDue := now.Sub(r.reportedAt) >= causePeriod && (p.State == agentapi.PodCannotStart || now.Sub(r.statusSince) >= causeDelay)
	if p.Why == "" || p.LastExit != "" || p.Name+p.Why == r.reportedCause || !isDue {
		return ""
	}
	r.reportedCause, r.reportedAt = p.Name+p.Why, now
	return fmt.Sprintf("%s: %s\n", manifests.NewRef("Pod", p.Namespace, p.Name), printable.Line(cli.WithDetail(p.Status, p.Why)))
}

// newMissingImage explains once why the wait continues although the registry lacks an image.
func (r *watchedRollout) newMissingImage(timeout time.Duration) string {
	if !r.state.Pod.ImageNotFound || r.reportedMissingImage {
		return ""
	}
	r.reportedMissingImage = true
	serving := ""
	if s := r.state.Serving; s.Previous {
		serving = " The previous version is serving."
	} else if s.Ready > 0 && !s.Down { // the pod replaces no other, so the version is unknown
		serving = " The application is serving."
	}
	return fmt.Sprintf("%s: the registry did not have the image at the last attempt.%s\n"+
		"A build may still be pushing it, so this command waits %s.\n"+
		"You can interrupt it with Ctrl-C; the agent keeps trying. If the tag is wrong, correct it and apply again.\n",
		r.ref, serving, r.describeLimit(timeout))
}

// describeLimit says how long the wait lasts at most. A timeout of 0 means no limit.
func (r *watchedRollout) describeLimit(timeout time.Duration) string {
	limit := "without a timeout"
	if timeout > 0 {
		limit = "for up to " + duration.HumanDuration(timeout)
	}
	if deadline := time.Duration(r.state.DeadlineSeconds) * time.Second; deadline > 0 {
		limit += ", or until the progress deadline of " + duration.HumanDuration(deadline)
	} else if r.state.Kind == kruise.Kind {
		limit += ", or until the progress deadline (10m by default)"
	}
	return limit
}

// String returns the status of the pod, the exit reason and the log excerpt.
func (d diagnostics) String() string {
	text := fmt.Sprintf("%s: %s", manifests.NewRef("Pod", d.pod.Namespace, d.pod.Name),
		printable.Line(cli.WithDetail(d.pod.Status, d.pod.Why+d.pod.Expiry.Countdown(time.Now()))))
	if d.pod.LastExit != "" {
		text += fmt.Sprintf("\nContainer %s terminated with %s", d.pod.Container, printable.Line(d.pod.LastExit))
	}
	return text + formatExcerpt(d.container, d.log)
}

// completeFailure adds the log that this command has read, because the agent stores the log a moment after it has published the failure.
func (r *watchedRollout) completeFailure() {
	if f := r.state.Failure; f != nil && len(f.Log) == 0 && f.Container == r.latest.container {
		f.Log = r.latest.log
	}
}

// describeOutcome returns the outcome of a rollout with its full reason and the stored log lines.
func describeOutcome(s agentapi.Rollout, o outcome) string {
	return fmt.Sprintf("%s %s: %s", manifests.NewRef(s.Kind, s.Namespace, s.Name), o, describeReason(s))
}

func describeReason(s agentapi.Rollout) string {
	cause := cli.WithDetail(s.Reason, s.Message)
	if s.Reason == string(corev1.PodFailed) { // the outcome says that already
		cause = cmp.Or(s.Message, s.Reason)
	}
	return printable.Line(cause) + StoredExcerpt(s.Failure)
}
