package problems

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
)

// failedRelease describes the failure of a release in a workload, a SidecarSet or a hook. The problem, the status and the history
// of releases all use its wording.
type failedRelease struct {
	object apps.Key
	// effect is what a customer notices, such as "the application is down". isDown means that the effect is an outage.
	effect string
	isDown bool
	// isTransient means that the effect is expected to change soon, as during a retry, so that a notification should wait longer.
	isTransient bool
	// number is the number of the release, or 0 if the history of releases no longer has the release.
	number int
	// changes lists how the release differs from the last good revision.
	changes []apps.Change
	// cause says why the release has failed, and may quote the runtime. brief says the same without quoted text, for notifications.
	cause, brief string
	// next says what happens next.
	next, remedy string
	// firstAdvice and lastAdvice stand in for the remedy in the status, which has no such field. They come before and after next, which
	// may offer a riskier step than firstAdvice.
	firstAdvice, lastAdvice string
}

// changesMax is how many changes a notification names.
const changesMax = 3

// Failures has the description of each object whose release has failed.
type Failures map[apps.Key]string

// StatusOf returns the status of a workload for users. Its message describes the failure, or else the progress.
func (f Failures) StatusOf(w *workload.Progress) apps.Status {
	status := w.Status
	status.Message = cmp.Or(f[w.Key], status.Message)
	return status
}

// DescribeFailedReleases returns a description for each workload, SidecarSet and hook whose release has failed, and for each workload
// that waits for such a hook.
func DescribeFailedReleases(s *State) Failures {
	in, out := newInventory(s), Failures{}
	for i := range in.Workloads {
		w := &in.Workloads[i]
		failed := in.failureOf(w)
		if failed == nil {
			continue
		}
		out[w.Key] = failed.description()
		if w.Key.Kind != "Job" {
			continue
		}
		for _, other := range in.applicationOf(w) {
			if other.Status.Reason != apps.ReasonHookFailed {
				continue
			}
			out[other.Key] = out[w.Key]
			if other.HookMayNeedWorkload {
				out[other.Key] += workload.PostInstallAdvice
			}
		}
	}
	for _, set := range in.SidecarSets {
		if failed := in.failureOfSidecarSet(set); failed != nil {
			out[failed.object] = failed.description()
		}
	}
	return out
}

// description returns the full text, including the runtime's message. This text is never sent in a notification.
func (r *failedRelease) description() string {
	return sentence(r.describeWith(r.cause, len(r.changes)), r.firstAdvice, r.next, r.lastAdvice)
}

func (r *failedRelease) describeWith(cause string, changesLimit int) string {
	release := "its release"
	if r.number > 0 {
		release = fmt.Sprintf("release %d", r.number)
	}
	var names []string
	for _, c := range r.changes {
		if c.Name = printable.Image(c.Name); c.What == "image" {
			c.Note = "" // the history of releases has the previous image
		}
		names = append(names, c.String())
	}
	if len(names) > 0 {
		release += " (" + printable.List(slices.Compact(names), ", ", changesLimit) + ")"
	}
	return sentence(r.effect, release+" has failed: "+cause)
}

func (f *findings) addFailedRelease(r *failedRelease) {
	detail := ""
	if r.cause != r.brief {
		detail = r.cause
	}
	*f = append(*f, Finding{IsTransient: r.isTransient, Problem: agentapi.Problem{
		Kind: agentapi.ProblemReleaseFailed, Object: r.object.String(), Cause: sentence(r.describeWith(r.brief, changesMax), r.next),
		Remedy: r.remedy, Down: r.isDown, Release: r.number, Detail: detail,
	}})
}

// failureOf returns the failure of a workload's revision or of a hook, or nil.
func (in *inventory) failureOf(w *workload.Progress) *failedRelease {
	var out *failedRelease
	switch {
	case w.Status.Failure != nil:
		out = in.describeRevision(failedRevision{
			object: w.Key, failure: w.Status.Failure, history: &w.State.Rollout.History, manifest: workload.ManifestOf(w.Object),
			reader: readerOf(w), pods: in.podsOf[w.Key], serving: listeningPods(w, readyPods(in.podsOf[w.Key])),
			measured: in.readinessOfWorkload(w),
		})
	case w.IsFailedHook():
		out = in.newFailedHook(w)
	default:
		return nil
	}
	out.number = in.releaseOf(w)
	return out
}

// failureOfSidecarSet returns the failure of a set's newest revision, or nil.
func (in *inventory) failureOfSidecarSet(set controller.SidecarSetView) *failedRelease {
	progress := set.Progress
	if progress.Failure == nil {
		return nil
	}
	key, pods := objects.RefOf(set.Set), in.podsOfSet(set)
	out := in.describeRevision(failedRevision{
		object: key, failure: progress.Failure, history: cmp.Or(progress.History, &revision.History{}), manifest: sidecarset.ManifestOf(set.Set),
		reader: reader{namespace: progress.Pod.Namespace, spec: injection.AsPodSpec(set.Set)}, pods: pods, serving: readyPods(pods),
		measured: in.readinessOfObject(key),
	})
	since := in.Now
	if progress.History == nil {
		out.next = "the pod's workload runs without the set"
	} else {
		since = progress.History.Since.Wall
	}
	out.number = in.releaseAt(pod.Origin(set.Set), since).Number
	return out
}

// failedRevision has the facts about the failed revision of a workload or a SidecarSet.
type failedRevision struct {
	object   apps.Key
	failure  *apps.RevisionFailure
	history  *revision.History
	manifest revision.Manifest
	reader   reader
	// serving has the pods that can answer requests.
	pods, serving []*corev1.Pod
	measured      readiness
}

// previous returns the given pods without the pods that run an unproven revision.
func (r *failedRevision) previous(pods []*corev1.Pod) []*corev1.Pod {
	return slices.DeleteFunc(slices.Clone(pods), func(p *corev1.Pod) bool { return slices.Contains(r.history.Unproven, p.Name) })
}

// describePrevious returns a clause if the previous version is a cause of the outage, and otherwise "".
func (r *failedRevision) describePrevious() string {
	switch {
	case !r.measured.isDown():
		return ""
	case r.history.SinceFailure.GoodHasCrashed:
		return "the previous version fails too"
	case r.history.FailedOnlyInSurgePod() && len(r.previous(readyPods(r.pods))) == 0:
		return "the previous version is not ready either"
	}
	return ""
}

func (in *inventory) describeRevision(r failedRevision) *failedRelease {
	f, h, isDown := r.failure, r.history, r.measured.isDown()
	serving := failedIsServing
	if len(r.previous(r.serving)) > 0 {
		serving = previousIsServing
	}
	previousFails, sharedAdvice := r.describePrevious(), ""
	if isDown && (previousFails != "" || h.State == revision.Trial) { // a release with a failure is in Trial after both have failed
		sharedAdvice = "if both versions keep failing, check what they share, such as a database or their data"
	}
	secrets := in.editedSecrets(r.reader, h.SecretsEditsOfFailure(), f.Changed)
	causeAdvice := h.SpecialAdvice(r.manifest)
	special, general := sentence(adviceOnSecrets(secrets), sharedAdvice, causeAdvice), h.GeneralAdvice(r.manifest)
	if special != "" {
		general = "otherwise " + general
	}
	logAdvice := "nodelet status " + r.object.String() + " shows the log"
	if h.LacksRoom() {
		logAdvice = "" // the release has not started
	}
	return &failedRelease{
		object: r.object, effect: r.measured.describe(serving), isDown: isDown,
		// Two situations are transient. During a retry no pod may be ready, because the retry restarts the pods. And if only pods of the
		// failed revision are ready, they will soon either crash again or become available, which ends the failure.
		isTransient: isDown && h.IsRetrying() || !isDown && serving == failedIsServing,
		cause:       f.Summary(), brief: f.Subject() + " " + cmp.Or(f.Brief, "did not work"), changes: withInputs(f.Changed, secrets),
		next:   sentence(previousFails, r.warnOfSecrets(secrets), h.WhatHappensNext(r.manifest)),
		remedy: sentence(special, general, logAdvice), firstAdvice: causeAdvice,
	}
}

// newFailedHook describes the failure of a hook.
func (in *inventory) newFailedHook(hook *workload.Progress) *failedRelease {
	name, image := hook.Key.String(), printable.Image(apis.TemplateOf(hook.Object).Spec.Containers[0].Image)
	cause := fmt.Sprintf("the Helm hook %s (image %s) has ended with %s", name, image, hook.Status.Reason)
	retry := "nodelet restart " + name
	out := &failedRelease{
		object: hook.Key, cause: cause, brief: cause, next: "nothing is rolled back", changes: in.editedInputsOfHook(hook),
		lastAdvice: "correct the release, or retry with `" + retry + "`",
		remedy:     jobRemedy(name, in.podsOf[hook.Key]) + ", then correct the release or run " + retry,
	}
	serving := applicationIsServing
	for _, w := range in.applicationOf(hook) {
		if w.Status.Reason == apps.ReasonHookFailed && !apis.IsHook(w.Object.GetAnnotations()) {
			serving, out.next = previousIsServing, "the change is not applied"
		}
	}
	measured := in.readinessOfHook(hook)
	out.effect, out.isDown = measured.describe(serving), measured.isDown()
	return out
}

// releaseAt returns the release of an origin that was the latest at the given time. It is zero if the history no longer has it.
func (in *inventory) releaseAt(origin string, at time.Time) apps.Release {
	for _, release := range slices.Backward(in.Releases[origin]) {
		if !release.Time.After(at) {
			return release
		}
	}
	return apps.Release{}
}
