package release

import (
	"slices"
	"strconv"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// This file is step 4 of the package comment. It gives each hook the form in which package workload runs it.

func isHook(o objects.Object) bool { return apis.IsHook(o.GetAnnotations()) }

// isPodHook reports whether an object is a hook and a Pod that can complete.
func isPodHook(o objects.Object) bool {
	p, isPod := o.(*corev1.Pod)
	return isPod && pod.RunsToCompletion(&p.Spec) && isHook(p)
}

// withHooks returns the declared objects with each hook in the form in which it must run. An upgrade hook is added only when it is
// due or is already in force, a Pod hook becomes a Job, and each Job gets the number of its release. before has the objects in
// force.
func (s *Stage) withHooks(set objects.Set, before []objects.Object) objects.Set {
	inForce := map[objects.Ref]objects.Object{}
	for _, o := range before {
		if isHook(o) {
			inForce[objects.RefOf(o)] = o
		}
	}
	for _, o := range set.UpgradeHooks {
		old := inForce[objects.RefOf(o)]
		if old == nil && isPodHook(o) {
			old = inForce[jobRefOf(o)]
		}
		if s.isDue(o) || (old != nil && apis.IsUpgradeHook(old.GetAnnotations())) {
			put(&set, o)
		}
	}
	set.UpgradeHooks, set.HookedOrigins = nil, map[string]bool{}
	for origin, app := range s.apps {
		set.HookedOrigins[origin] = len(app.hooks) > 0
	}
	for _, p := range set.Pods {
		if isPodHook(p) {
			s.runAsJob(&set, p, inForce[objects.RefOf(p)])
		}
	}
	for _, o := range set.Workloads {
		if job, isJob := o.(*batchv1.Job); isJob && isHook(job) {
			put(&set, s.withRelease(job, inForce[objects.RefOf(job)]))
		}
	}
	return set
}

// isDue reports whether a hook that is only for upgrades must come into force.
func (s *Stage) isDue(o objects.Object) bool {
	app := s.apps[pod.Origin(o)]
	return s.releaseFor(o) > 0 && (app.Returned || app.HookRelease == app.latest().Number || !app.hasPassed())
}

// releaseFor returns the number of the upgrade for which a hook must run, or 0.
func (s *Stage) releaseFor(o objects.Object) int {
	if hook, _ := apis.HookOf(o.GetAnnotations()); hook.AtUpgrade() {
		return s.apps[pod.Origin(o)].releaseFor(jobRefOf(o).String())
	}
	return 0
}

// isSkipped reports whether a hook must not start, because the latest release is a return. An install hook that is already in force
// belongs to no upgrade, so a return does not affect it.
func (s *Stage) isSkipped(job *batchv1.Job, inForce objects.Object) bool {
	if apis.IsInstallHook(job.Annotations) && inForce != nil && !apps.IsSkippedHook(inForce) {
		return false
	}
	return s.apps[pod.Origin(job)].Returned && s.releaseFor(job) == 0
}

// keepRunningHooks puts back into a set the running hooks that a return would remove, because they may be migrating data. It
// returns their keys.
func (s *Stage) keepRunningHooks(set *objects.Set, before []objects.Object) (kept []apps.Key) {
	for _, job := range objects.OfType[*batchv1.Job](before) {
		app, key := s.apps[pod.Origin(job)], objects.RefOf(job)
		hasReturned := app != nil && app.Returned && !app.isRemoved()
		if isHook(job) && hasReturned && indexOf(set.Workloads, job) < 0 && s.workloads.HookIsRunning(key) {
			put(set, s.withRelease(job, job))
			kept = append(kept, key)
		}
	}
	return kept
}

// withRelease returns a hook with the annotation that names its release, or with the annotation that skips it. If the result equals
// inForce, it returns inForce, because the other controllers recognize an unchanged object by its pointer.
func (s *Stage) withRelease(job *batchv1.Job, inForce objects.Object) objects.Object {
	job = objects.Copy(job)
	job.Annotations = apps.WithoutKeys(job.Annotations, apps.HookReleaseAnnotation, apps.HookSkippedAnnotation)
	if number := s.releaseFor(job); number > 0 {
		job.Annotations[apps.HookReleaseAnnotation] = strconv.Itoa(number)
	} else if s.isSkipped(job, inForce) {
		job.Annotations[apps.HookSkippedAnnotation] = "true"
	}
	if apiequality.Semantic.DeepEqual(inForce, objects.Object(job)) {
		return inForce
	}
	return job
}

// runAsJob replaces a Pod hook with a Job, because a Job can wait for the hooks before it, and can run again. If an earlier nodelet
// version has run the hook as a bare Pod, which is inForce, that Pod stays until an upgrade needs the hook.
func (s *Stage) runAsJob(set *objects.Set, p *corev1.Pod, inForce objects.Object) {
	if inForce != nil && s.releaseFor(p) == 0 {
		put(set, inForce)
		return
	}
	job := &batchv1.Job{
		APIVersion: batchv1.SchemeGroupVersion.String(), Kind: "Job", ObjectMeta: p.ObjectMeta,
	}
	job.Annotations = apps.Merge(p.Annotations, map[string]string{apps.HookPodAnnotation: "true"})
	job.Spec.Template = corev1.PodTemplateSpec{
		Labels: p.Labels, Annotations: apps.WithoutKeys(p.Annotations, pod.SourceAnnotation, pod.OriginAnnotation),
		Spec: p.Spec,
	}
	if p.Spec.RestartPolicy == corev1.RestartPolicyNever {
		job.Spec.BackoffLimit = new(int32(0))
	}
	if indexOf(set.Workloads, job) < 0 {
		set.Pods = slices.DeleteFunc(slices.Clone(set.Pods), func(other *corev1.Pod) bool { return other == p })
		put(set, apis.DefaultWorkload(job))
	}
}

// preHookOrigins returns the origins that have a pre-install or pre-upgrade Job.
func preHookOrigins(s *objects.Set) (origins []string) {
	for _, o := range s.Workloads {
		if job, isJob := o.(*batchv1.Job); isJob {
			if hook, _ := apis.HookOf(job.Annotations); hook.IsPre() {
				origins = append(origins, pod.Origin(job))
			}
		}
	}
	return origins
}

// asDeclared returns an object in force as its manifest has declared it. It is the inverse of withRelease, runAsJob and
// withPreviousPolicy.
func asDeclared(o objects.Object) objects.Object {
	if policy, isStoredOnly := o.(*apis.StoredOnlyObject); isStoredOnly && policy.PreviousSpec() != nil {
		policy = objects.Copy(policy)
		policy.Annotations = apps.WithoutKeys(policy.Annotations, apis.PreviousSpecAnnotation, apis.RemovedPolicyAnnotation)
		return policy
	}
	job, isJob := o.(*batchv1.Job)
	if !isJob || !isHook(job) {
		return o
	}
	job = objects.Copy(job)
	job.Annotations = apps.WithoutKeys(job.Annotations, apps.HookReleaseAnnotation, apps.HookSkippedAnnotation, apps.HookPodAnnotation)
	if o.GetAnnotations()[apps.HookPodAnnotation] == "" {
		return job
	}
	return &corev1.Pod{
		APIVersion: "v1", Kind: apis.KindPod, ObjectMeta: job.ObjectMeta, Spec: job.Spec.Template.Spec,
	}
}
