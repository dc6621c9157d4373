package workload

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
)

// A Helm hook delays any change of a workload's version. A version is the template of the manifest with the ConfigMap values that it
// reads and the builds of its followed tags, so a restart and a rotated Secret do not wait. An undo has no hook to wait for.

const (
	// maxReleased is the length of [State.Released].
	maxReleased = 10
	// slowHook is how long a pre-install hook may run before the status suggests that it waits for a workload of its chart.
	slowHook = time.Minute
)

// PostInstallAdvice ends the message of a workload whose pre-install hook may be waiting for that workload.
const PostInstallAdvice = "; if the hook needs this workload, such as a database, change its pre-install to post-install"

// Hooks is what a decision needs to know of the Helm hooks in the workload's manifest.
type Hooks struct {
	// Pending is the first hook that precedes the workload and has not succeeded, if any. Failure is why it has failed, or "".
	Pending apps.Key
	Failure string
	// MayNeedWorkload means that Pending is a pre-install hook with [Decision.HookIsSlow].
	MayNeedWorkload bool
	// Rollout is the first workload whose rollout a post-upgrade hook waits for, if any.
	Rollout apps.Key

	// IsHook means that the workload is a Job and a hook itself. Waiting then identifies the versions that wait for it, if any,
	// and Restarts the restart requests for its manifest. A change of either gives a failed hook another run.
	IsHook            bool
	Waiting, Restarts string
}

// retryToken returns the value for [Run.Waiting].
func (h Hooks) retryToken() string { return cmp.Or(h.Waiting, h.Restarts) }

// retries reports whether a failed hook gets another run. The run of an earlier nodelet has no token unless a version waited.
func (h Hooks) retries(run *Run, object *batchv1.Job) bool {
	return h.IsHook && run.hasFailed() && !run.isUndone(object) && h.retryToken() != run.Waiting && (h.Waiting != "" || run.Waiting != "")
}

func (d *Decision) manifestVersion(in *Input) string {
	version := apps.ShortHash(apis.TemplateOf(in.Workload)) + " " + in.Values.ValuesHash
	if builds := d.State.Followed.Builds; len(builds) > 0 {
		version += " " + apps.ShortHash(builds)
	}
	return version
}

// awaitsHook reports whether the declared version must wait, and otherwise records its release. hasStarted means that it
// runs already, as after an upgrade of nodelet.
func (d *Decision) awaitsHook(in *Input, hasStarted bool) bool {
	version, released := d.manifestVersion(in), d.State.Released
	isReleased := !in.Hooks.IsHook && len(released) > 0 && released[len(released)-1] == version
	if cmp.Or(in.Hooks.Pending, in.Hooks.Rollout) != (apps.Key{}) && !hasStarted && !isReleased {
		d.WaitingVersion = version + " " + in.State.Restart // so that a restart request retries a failed hook
		return true
	}
	released = append(slices.DeleteFunc(slices.Clone(released), func(v string) bool { return v == version }), version)
	d.State.Released = released[max(0, len(released)-maxReleased):]
	return false
}

// describeHook replaces the reason of a workload that waits for a hook.
func (d *Decision) describeHook(hooks Hooks) {
	d.Status.Stabilizing = false
	d.Status.Reason, d.Status.Message = apps.ReasonWaitingForHook, "waiting for the Helm hook "+hooks.Pending.String()
	if hooks.Rollout != (apps.Key{}) {
		d.Status.Reason, d.Status.Message = apps.ReasonWaitingForRollout, "this Helm hook starts when "+hooks.Rollout.String()+" has rolled out"
	}
	if hooks.Failure != "" {
		d.Status.Reason = apps.ReasonHookFailed
		d.Status.Message = "the Helm hook " + hooks.Pending.String() + " has failed (" + hooks.Failure +
			"), so the change is not applied; to retry, correct the release or run `nodelet restart` on a workload that waits"
	}
	if hooks.MayNeedWorkload {
		d.HookMayNeedWorkload = true
		d.Status.Message += PostInstallAdvice
	}
}

// decideSkippedHook returns the pods of a hook that must not start. A pod that is at work may finish, because it may be migrating
// data. The run gets no new pod.
func decideSkippedHook(in Input, object *batchv1.Job) Decision {
	out := Decision{State: in.State}
	run, started := in.State.Runs[object.Name]
	if started {
		object = jobOfRun(object, run)
	}
	j := newJob(&in, &out, object, run)
	if started {
		j.decideWithoutNewPods()
		out.State.Runs = map[string]Run{object.Name: j.run}
	}
	out.Status = j.status()
	out.Status.Reason, out.Status.Message = apps.ReasonSuperseded, "the hook is skipped, because its release brings no new version"
	if started && j.run.Result == nil {
		out.Status.Message = "the hook's release has been taken back, but its running pod may finish"
	}
	return out
}

func (j *job) decideWithoutNewPods() {
	if j.run.Result == nil {
		j.checkFinished()
	}
	mayBeWorking := func(p OwnedPod) bool { return p.Working || p.Unobserved }
	if j.run.Result == nil && !slices.ContainsFunc(j.active, mayBeWorking) {
		j.finish(Result{Reason: apps.ReasonSuperseded, Message: "The hook's release has been taken back"})
	}
	if j.run.Result != nil {
		j.keepFinished()
		return
	}
	j.keep(j.pods)
}

// describeHookRun completes the decision for a Job that is a hook.
func (j *job) describeHookRun() {
	switch {
	case j.run.isUndone(j.object):
		j.out.Status.Reason = apps.ReasonSuperseded
		j.out.Status.Message = fmt.Sprintf("the hook has failed for release %d, which has been undone", j.run.Release)
	case j.run.Result != nil && !j.run.isFor(j.object): // it has just finished, and runs again for a later release
		j.out.Status.Reason, j.out.Status.Message = apps.ReasonRunning, ""
		j.out.wakeAt(j.in.Now)
	}
	hasCrashed := len(j.failed) > 0 || slices.ContainsFunc(j.pods, func(p OwnedPod) bool { return p.Restarts > 0 })
	j.out.HookIsSlow = hasCrashed || j.run.Result == nil && j.out.reached(j.run.Started.Expiry(slowHook, j.in.Now), j.in.Now)
}

// HookResult reports whether what follows a hook may go on, or else why the hook has failed, if it has.
func (s *State) HookResult(object *batchv1.Job) (passed bool, failure string) {
	switch run := s.Runs[object.Name]; {
	case apps.IsSkippedHook(object):
		return true, ""
	case run.Result == nil || !run.isFor(object):
		return false, ""
	case run.Result.Complete || run.isUndone(object):
		return true, ""
	default:
		return false, run.Result.Reason
	}
}

// IsFinishingHook reports whether a hook runs for an earlier release, and will then run again for the declared release.
func (s *State) IsFinishingHook(object *batchv1.Job) bool {
	run, started := s.Runs[object.Name]
	return started && run.Result == nil && run.hasTemplate(&object.Spec.Template) && !run.isFor(object)
}

// isFor reports whether a run is the one that a Job declares. An install hook that has succeeded never runs again.
func (r *Run) isFor(object *batchv1.Job) bool {
	if r.Result != nil && r.Result.Complete && apis.IsInstallHook(object.Annotations) {
		return true
	}
	release := apps.HookRelease(object)
	return r.hasTemplate(&object.Spec.Template) && (release == 0 || release == r.Release)
}

func (r *Run) hasFailed() bool { return r.Result != nil && !r.Result.Complete }

// isUndone reports whether a run has failed for an upgrade that was undone under an earlier nodelet, which marked no hook as skipped.
func (r *Run) isUndone(object *batchv1.Job) bool {
	return r.hasFailed() && r.Release > 0 && apps.HookRelease(object) == 0
}

func (r *Run) hasTemplate(template *corev1.PodTemplateSpec) bool {
	return apiequality.Semantic.DeepEqual(&r.Spec.Template, template)
}
