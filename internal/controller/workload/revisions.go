package workload

import (
	"cmp"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/repair"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/controller/tags"
	"nodelet.dev/nodelet/internal/pod"
)

// This file connects the reconciler to package revision.

// judgeRevisions updates the release state. It starts a rollout if the desired revision has changed, if a failed revision is tried
// again, or if a removed manifest is back.
func (r *reconciler) judgeRevisions() {
	rollout := r.rollout
	if rollout.ReleaseState.Desired.Template == "" {
		r.initReleaseState()
	}
	r.current = r.in.version(rollout.Current)
	r.target = r.declared // chooseTarget changes this after a failure
	r.verifyLabelChange()

	result := revision.Judge(rollout.ReleaseState, r.judgeInput(), &r.out.Requeue)
	rollout.ReleaseState = result.ReleaseState
	r.out.Evidence, r.isUnsteady = result.Evidence, len(result.Unsteady) > 0
	r.keepGoodTemplates()
	if followed := &r.out.State.Followed; len(followed.Builds) > 0 {
		followed.Failed = followed.FailedIDs(tags.KnownOf(rollout.ReleaseState))
	}

	manifestIsBack := !r.in.State.ManifestRemovedAt.IsZero()
	if rollout.Declared != r.declared.id || result.Resumed || manifestIsBack {
		r.startRollout()
	}
	if result.Failed {
		rollout.Complete = false
		rollout.RecordedEvents = []string{eventStarted}
	}
}

func (r *reconciler) judgeInput() revision.Input {
	in := revision.Input{
		Desired:    r.desired(),
		Pods:       r.podsToJudge(),
		Retain:     r.current.id,
		AwaitsHook: r.awaitsHook,
		OnFailure:  r.onFailure(),
		Deadline:   cmp.Or(r.deadline, revision.DefaultDeadline),
		Now:        r.in.Now,
		Neighbours: r.in.Neighbours,
		SetVersion: r.in.SetVersion,

		RepairSince: r.repairSince,
		IsExclusive: r.recreate || apps.KindOf(r.in.Workload) == "StatefulSet",
		Hooks:       r.in.Hooks.Upgrade,
	}
	if r.paused {
		in.Deadline = 0
	}
	return in
}

// repairSince returns the repair that the manifest begins or ends, compared with the template of the given ID.
func (r *reconciler) repairSince(id string) repair.Repair {
	template := r.templateOf(id)
	if template == nil {
		return repair.Repair{}
	}
	return repair.Between(r.specOf(r.in.version(template)), r.specOf(r.declared))
}

// isPlainRestart reports whether the declared revision is the good revision with another restart request.
func (r *reconciler) isPlainRestart() bool {
	good := r.rollout.ReleaseState.LastGood().Template
	restarted, request := r.templateOf(good).DeepCopy(), r.declared.spec.Annotations[pod.RestartAnnotation]
	if restarted == nil || request == "" || good == r.declared.id {
		return false
	}
	metav1.SetMetaDataAnnotation(&restarted.ObjectMeta, pod.RestartAnnotation, request)
	return r.in.version(restarted).id == r.declared.id
}

// templateOf is findTemplate that also knows the current revision.
func (r *reconciler) templateOf(id string) *corev1.PodTemplateSpec {
	if id == r.current.id {
		return r.current.spec
	}
	return r.findTemplate(id)
}

func (r *reconciler) desired() revision.Desired {
	return revision.Desired{Template: r.declared.id, Values: r.in.Values}
}

func (r *reconciler) onFailure() string {
	return r.in.Workload.GetAnnotations()[pod.OnFailureAnnotation]
}

// existing returns all pods that are not terminating, including those that a scale-down is about to remove.
func (r *reconciler) existing() []*replica {
	all := r.all()
	for _, owned := range r.surplus() {
		if !pod.IsSurge(owned.Pod) {
			rep := r.in.replica(owned.Pod.Name)
			r.awaitListener(rep)
			all = append(all, rep)
		}
	}
	return slices.DeleteFunc(all, func(rep *replica) bool { return !rep.exists })
}

func (r *reconciler) podsToJudge() (pods []revision.Pod) {
	waitsByDesign := (r.recreate && r.hasOldPods()) || r.rollout.ReleaseState.Copy.IsBusy()
	for _, rep := range r.existing() {
		p := revision.Pod{
			View:       rep.View,
			Key:        pod.KeyOf(rep.Pod),
			Template:   rep.revision,
			Reached:    rep.revision == r.declared.id && !r.awaitsHook,
			MinReady:   r.firstReadyPeriod(rep),
			Down:       !rep.ready(),
			Unadmitted: rep.AwaitsAdmission && !waitsByDesign,
			Surge:      rep == r.surge,
			Containers: rep.Containers,
			Sets:       rep.Sets,
			Sidecars:   rep.Sidecars,

			Stopping:         rep.Stopping,
			Listens:          rep.Listening.WasOpen && rep.RunsCurrentSpec,
			AwaitsListener:   rep.awaitsListener,
			ListensElsewhere: rep.Listening.Elsewhere,
			StoppedByUser:    rep.StoppedByUser,
			HasDesiredValues: r.startsFromGood() && r.hasDeclaredValues(rep),
		}
		if rep.RunsCurrentSpec && !rep.PassedEarly {
			p.ReadySince = rep.ReadySince
		}
		pods = append(pods, p)
	}
	return pods
}

// hasDeclaredValues reports whether a pod's containers have started from the desired ConfigMap and Secret values, and the pod's
// template differs from the desired template only in the hashes of those values. The result becomes
// [revision.Pod.HasDesiredValues].
func (r *reconciler) hasDeclaredValues(rep *replica) bool {
	hashes := r.declared.spec.Annotations[pod.ConfigHashAnnotation]
	if hashes == "" {
		return false
	}
	same := *rep.Pod
	same.Annotations = apps.Merge(same.Annotations, map[string]string{pod.ConfigHashAnnotation: hashes})
	return apps.RevisionOf(&same) == r.declared.id && !slices.ContainsFunc(rep.Containers, func(c revision.Container) bool {
		hash, watched := pod.RolloutConfigHash(&same, c.Name)
		return watched && c.Uses != hash
	})
}

// hasOldPods reports whether some pod is stopping, or has yet to get its update.
func (r *reconciler) hasOldPods() bool {
	for _, owned := range r.in.OwnedPods {
		if owned.Postponed || (!owned.Admitted && !owned.AwaitsAdmission) {
			return true
		}
	}
	return false
}

// verifyLabelChange marks the desired revision as verified, without a trial, if it differs from a pod's verified revision only in
// labels that restart no container. The same containers keep running, so the desired revision works as well as the pod's revision
// does, even if no pod is ready.
func (r *reconciler) verifyLabelChange() {
	if r.awaitsHook {
		return
	}
	for _, rep := range r.all() {
		if rep.RunsCurrentSpec && !r.verified(r.declared.id) && r.verified(rep.revision) && r.onlyLabelsDiffer(rep) {
			// Declare makes the candidate, if any, a good revision, unless the candidate has been in a crash loop.
			if releaseState := r.rollout.ReleaseState.Declare(r.desired(), r.in.Now); releaseState.IsProven(rep.revision) {
				r.rollout.ReleaseState = releaseState.WithAlias(rep.revision, r.declared.id)
			}
		}
	}
}

// keepGoodTemplates stores the templates of the good revisions and of the candidate, and sets r.good to the last good revision.
func (r *reconciler) keepGoodTemplates() {
	var templates map[string]*corev1.PodTemplateSpec
	r.good = r.current
	for _, good := range r.rollout.ReleaseState.Proven() {
		if good.Template != r.current.id {
			templates = withTemplate(templates, good.Template, r.findTemplate(good.Template))
		}
	}
	r.rollout.Templates = templates
	if last := templates[r.rollout.ReleaseState.LastGood().Template]; last != nil {
		r.good = r.in.version(last)
	}
	if r.isUnverifiedUpdate(r.current.id) { // the current revision has failed after it had reached all pods
		r.setCurrent(r.good)
	}
}

func (r *reconciler) findTemplate(id string) *corev1.PodTemplateSpec {
	if id == r.declared.id {
		return r.declared.spec
	}
	if stored := r.rollout.Templates[id]; stored != nil {
		return stored
	}
	for _, rep := range r.existing() {
		if rep.revision == id {
			return templateFrom(rep.Pod)
		}
	}
	return nil
}

func (r *reconciler) setCurrent(next version) {
	if next.id != r.current.id && r.verified(r.current.id) {
		r.rollout.Templates = withTemplate(r.rollout.Templates, r.current.id, r.current.spec)
	}
	delete(r.rollout.Templates, next.id)
	r.current = next
	r.rollout.Current = next.spec
}

func withTemplate(all map[string]*corev1.PodTemplateSpec, id string, t *corev1.PodTemplateSpec) map[string]*corev1.PodTemplateSpec {
	if all == nil {
		all = map[string]*corev1.PodTemplateSpec{}
	}
	if t != nil {
		all[id] = t
	}
	return all
}

// choose returns the revision for the named pod.
func (r *reconciler) choose(name string, progress revision.Progress) revision.Choice {
	releaseState := &r.rollout.ReleaseState
	if r.recreate && (len(releaseState.Migrated) > 0 || releaseState.KeepsFailedPods()) {
		// With Recreate, two revisions must not run together. If one pod must not be rolled back, no pod is rolled back.
		return revision.UseDesired
	}
	return releaseState.ActionFor(name, "", progress).From
}

// chooseTarget makes the last good revision the target while the desired revision is rolled back, is postponed, or waits for a
// Helm hook. A rollback needs no further code in this package: the pods get the good revision through an ordinary update.
func (r *reconciler) chooseTarget() {
	if r.good.id == r.declared.id && (!r.awaitsHook || r.verified(r.good.id)) {
		// Both revisions have the same template. Directives restore the good images and values, so the target need not change.
		r.good = r.declared
		return
	}
	if !r.needsGoodRevision() {
		return
	}
	r.good = r.good.withStopRequestOf(r.declared)
	r.target = r.good
	for _, rep := range r.regular {
		switch {
		case r.choose(r.declared.name(rep.ordinal), revision.Reached) == revision.UseDesired,
			r.awaitsHook && rep.exists && r.onFailure() == apps.OnFailureHold:
			rep.updateDisabled = true
		case rep.exists && !r.verified(rep.revision):
			rep.updateDisabled = false // a pod is rolled back even if the strategy would not update it
		}
	}
}

// ActionFor returns the revision and the directives from which a pod's own containers start. Injected sidecars are not covered.
func (r *Rollout) ActionFor(p *corev1.Pod) revision.Action {
	if r.ReleaseState.FollowsManifests() {
		return revision.Action{}
	}
	id, progress := apps.RevisionOf(p), revision.Pending
	if id == r.ReleaseState.Desired.Template {
		progress = revision.Reached
	}
	return r.ReleaseState.ActionFor(p.Name, id, progress)
}

// report explains why the pods do not run the desired revision.
func (r *reconciler) report() revision.Report {
	return r.rollout.ReleaseState.Report(r.manifest())
}

// manifest is zero while there is no failure, because only advice needs it.
func (r *reconciler) manifest() revision.Manifest {
	if r.rollout.ReleaseState.Failure == nil {
		return revision.Manifest{}
	}
	return ManifestOf(r.in.Workload)
}

// ManifestOf describes a workload for the advice after a failure.
func ManifestOf(o apps.Object) revision.Manifest {
	spec := &apis.TemplateOf(o).Spec
	m := revision.Manifest{Containers: slices.Concat(spec.InitContainers, spec.Containers), CouldCopyClaim: couldCopyClaim(o)}
	if CannotRestart(o) == "" {
		m.Restart = "nodelet restart " + apps.KeyOf(o).String()
	}
	if _, isDeployment := o.(*appsv1.Deployment); isDeployment {
		m.Deadline = "progressDeadlineSeconds"
	}
	return m
}
