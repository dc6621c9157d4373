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
	"nodelet.dev/nodelet/internal/controller/revision"
)

// When the version of a workload changes, the new version waits for the Helm hooks in the workload's manifest. In this file, a
// version consists of the template in the manifest, the ConfigMap values that the template reads, and the builds of its followed
// tags. A restart request or a rotated Secret does not change the version, and so does not wait, unless the restart finds a new
// build (kept_builds.go). An undo does not wait either, because it runs no hook.

// slowHook is how long a pre-install hook may run before the status suggests that the hook is waiting for a workload of its own chart.
const slowHook = time.Minute

// PostInstallAdvice is appended to the status message of a workload that waits for a pre-install hook, if that hook may in turn
// be waiting for the workload.
const PostInstallAdvice = "if the hook needs this workload, such as a database, change its pre-install to post-install"

// Hooks is what a decision needs to know of the Helm hooks in the workload's manifest.
type Hooks struct {
	// Pending is the first hook that must run before the workload and has not succeeded, if there is such a hook.
	// HasFailed means that the pending hook has failed.
	Pending   apps.Key
	HasFailed bool
	// MayNeedWorkload means that Pending is a pre-install hook that has crashed or is slow ([Decision.HookIsSlow]). The cause may be
	// that the hook needs this workload, such as a database, which does not start before the hook has succeeded.
	MayNeedWorkload bool
	// Rollout is set for a post-upgrade hook. It is the first workload whose rollout the hook still waits for, if any.
	Rollout apps.Key
	// Upgrade is set for a workload that is not a hook.
	Upgrade revision.Hooks

	// IsHook means that the workload is itself a hook, of the kind Job. The next two fields are set only for such a hook.
	// Waiting identifies the versions of the workloads that wait for the hook, and is "" if no workload waits. Restarts identifies
	// the restart requests for the workloads in the hook's manifest. A failed hook gets another run when Waiting changes or, if no
	// workload waits, when Restarts changes.
	IsHook            bool
	Waiting, Restarts string
}

// retryToken returns the value that is stored in [Run.Waiting]. A change of this value gives a failed hook another run.
func (h Hooks) retryToken() string { return cmp.Or(h.Waiting, h.Restarts) }

// retries reports whether a failed hook gets another run, because its retry token has changed. An earlier nodelet version stored
// no token unless a workload waited for the hook. A missing token therefore counts as a change only if a workload waits now.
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

// awaitsHook reports whether the manifest's version must wait for a hook or for another workload's rollout. If the version need
// not wait, awaitsHook stores it in [State.Released]. hasStarted means that the version is running already, as after an upgrade of
// nodelet. Such a version never waits.
func (d *Decision) awaitsHook(in *Input, hasStarted bool) bool {
	version, released := d.manifestVersion(in), d.State.Released
	isReleased := !in.Hooks.IsHook && len(released) > 0 && released[len(released)-1] == version && !d.State.Kept.Rebuilt
	if cmp.Or(in.Hooks.Pending, in.Hooks.Rollout) != (apps.Key{}) && !hasStarted && !isReleased {
		d.WaitingVersion = version + " " + in.State.Restart // so that a restart request retries a failed hook
		return true
	}
	d.State.Released = []string{version}
	return false
}

// describeHook replaces the reason and the message in the status of a workload that waits for a hook, or of a hook that waits for
// a rollout.
func (d *Decision) describeHook(hooks Hooks) {
	d.Status.Stabilizing, d.Status.Progress, d.Status.Hook = false, apps.Progress{}, hooks.Pending
	d.Status.Reason, d.Status.Message = apps.ReasonWaitingForHook, "waiting for the Helm hook "+hooks.Pending.String()
	if hooks.Rollout != (apps.Key{}) {
		d.Status.Reason, d.Status.Message = apps.ReasonWaitingForRollout, "this Helm hook starts when "+hooks.Rollout.String()+" has rolled out"
	}
	if hooks.HasFailed {
		d.Status.Reason = apps.ReasonHookFailed
	}
	if hooks.MayNeedWorkload {
		d.HookMayNeedWorkload = true
		d.Status.Message += "; " + PostInstallAdvice
	}
}

// decideSkippedHook returns the pods of a hook that is marked as skipped, and so must not start. The hook gets no new pod. A pod
// that is already working may finish, because it may be migrating data.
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
	case j.run.Result != nil && !j.run.isFor(j.object): // this run has finished, but a later release needs another run
		j.out.Status.Reason, j.out.Status.Message = apps.ReasonRunning, ""
		j.out.wakeAt(j.in.Now)
	}
	hasCrashed := len(j.failed) > 0 && !j.failedOnlyByInterruption() ||
		slices.ContainsFunc(j.pods, func(p OwnedPod) bool { return p.Restarts > 0 })
	j.out.HookIsSlow = hasCrashed || (j.run.Result == nil && j.out.reached(j.run.Started.Expiry(slowHook, j.in.Now), j.in.Now))
}

// HookResult reports whether the workloads and hooks that wait for a hook may start, and whether the hook has failed.
func (s *State) HookResult(object *batchv1.Job) (passed, failed bool) {
	switch run := s.Runs[object.Name]; {
	case apps.IsSkippedHook(object):
		return true, false
	case run.Result == nil || !run.isFor(object):
		return false, false
	case run.Result.Complete || run.isUndone(object):
		return true, false
	default:
		return false, true
	}
}

// IsFinishingHook reports whether a hook runs for an earlier release, and will then run again for the declared release.
func (s *State) IsFinishingHook(object *batchv1.Job) bool {
	run, started := s.Runs[object.Name]
	return started && run.Result == nil && run.hasTemplate(&object.Spec.Template) && !run.isFor(object)
}

// isFor reports whether a run satisfies the Job's present manifest, so that no new run is needed. The run must have the Job's
// template and, for an upgrade hook, must belong to the Job's release. An install hook that has succeeded never runs again, so
// its run satisfies any manifest.
func (r *Run) isFor(object *batchv1.Job) bool {
	if r.Result != nil && r.Result.Complete && apis.IsInstallHook(object.Annotations) {
		return true
	}
	release := apps.HookRelease(object)
	return r.hasTemplate(&object.Spec.Template) && (release == 0 || release == r.Release)
}

func (r *Run) hasFailed() bool { return r.Result != nil && !r.Result.Complete }

// isUndone reports whether a hook's run has failed for an upgrade that the user has since undone under an earlier nodelet
// version. That nodelet version did not mark hooks as skipped, so the undo shows only in that the hook no longer has a release
// number.
func (r *Run) isUndone(object *batchv1.Job) bool {
	return r.hasFailed() && r.Release > 0 && apps.HookRelease(object) == 0
}

func (r *Run) hasTemplate(template *corev1.PodTemplateSpec) bool {
	return apiequality.Semantic.DeepEqual(&r.Spec.Template, template)
}
