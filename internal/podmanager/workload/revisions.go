package workload

import (
	"cmp"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/minready"
	"nodelet.dev/nodelet/internal/podmanager/revision"
	"nodelet.dev/nodelet/internal/podmanager/tags"
)

// This file connects the reconciler to package revision.

// judgeRevisions updates the history, and starts a rollout if another revision is declared or a failed one is retried.
func (r *reconciler) judgeRevisions() {
	rollout := r.rollout
	if rollout.History.Desired.Template == "" {
		r.initHistory()
	}
	r.current = r.in.version(rollout.Current)
	r.target = r.declared // chooseTarget changes this after a failure
	r.verifyLabelChange()

	before := rollout.History
	verdict := revision.Judge(before, r.judgeInput(), &r.out.Requeue)
	rollout.History = verdict.History
	r.out.Failed, r.out.Revoked = verdict.Failed, verdict.Revoked
	r.keepGoodTemplates()
	if followed := &r.out.State.Followed; len(followed.Builds) > 0 {
		followed.Failed = followed.FailedIDs(tags.KnownOf(rollout.History))
	}

	retries := before.Failure != nil && verdict.Since != before.Since
	returns := !r.in.State.ManifestRemovedAt.IsZero()
	if rollout.Declared != r.declared.id || retries || returns {
		r.startRollout()
	}
	if verdict.Failed {
		rollout.Complete = false
		rollout.RecordedEvents = []string{eventStarted}
	}
}

func (r *reconciler) judgeInput() revision.Input {
	in := revision.Input{
		Desired:    revision.Desired{Template: r.declared.id, Values: r.in.Values},
		Pods:       r.podsToJudge(),
		Retain:     r.current.id,
		AwaitsHook: r.awaitsHook,
		OnFailure:  r.onFailure(),
		SharesData: !r.ownClaims,
		Neighbours: r.in.Neighbours,
		Now:        r.in.Now,
	}
	switch kind := apps.KindOf(r.in.Workload); {
	case kind == "Deployment":
		in.Deadline, in.DeadlineRestores = r.deadline, true
	case kind == "StatefulSet" && in.OnFailure != apps.OnFailureRollback: // a database may take any time to migrate its data
	default:
		in.Deadline = revision.DefaultDeadline
	}
	if r.paused {
		in.Deadline = 0
	}
	return in
}

func (r *reconciler) onFailure() string {
	return r.in.Workload.GetAnnotations()[apps.OnFailureAnnotation]
}

// existing returns all pods that are not terminating, including those that a scale-down is about to remove.
func (r *reconciler) existing() []*replica {
	all := r.all()
	for _, owned := range r.surplus() {
		if !pod.IsSurge(owned.Pod) {
			all = append(all, r.in.replica(owned.Pod.Name))
		}
	}
	return slices.DeleteFunc(all, func(rep *replica) bool { return !rep.exists })
}

func (r *reconciler) podsToJudge() (pods []revision.Pod) {
	awaitsOldPods := r.recreate && r.hasOldPods()
	for _, rep := range r.existing() {
		p := revision.Pod{
			Readiness:  minready.Readiness{Pod: pod.KeyOf(rep.Pod), InspectedAt: rep.InspectedAt},
			MinReady:   r.trialPeriod(rep),
			Down:       !rep.ready(),
			UID:        rep.UID,
			Template:   rep.revision,
			Reached:    rep.revision == r.declared.id && !r.awaitsHook,
			Unobserved: rep.Unobserved,
			Suspended:  rep.Suspended,
			Surge:      rep == r.surge,
			OnlyChange: rep.OnlyChange,
			Unadmitted: rep.AwaitsAdmission && !awaitsOldPods,
			Containers: rep.Containers,
			Sets:       rep.Sets,
			Sidecars:   rep.Sidecars,

			ScratchUsedSince: rep.ScratchUsedSince,
		}
		if p.Reached {
			p.Failure = cmp.Or(rep.Failure, r.failureOfRemoved(rep))
		}
		if rep.RunsCurrentSpec {
			p.ReadySince = rep.ReadySince
		}
		pods = append(pods, p)
	}
	return pods
}

// minTrialTime is how long a pod must have been unready for its removal to count against its revision.
const minTrialTime = 10 * time.Second

// failureOfRemoved returns a failure if a scale-down removes the pod of a StatefulSet in which a revision hangs. Otherwise
// the revision would move on to a pod that works, and no deadline would ever restore that.
func (r *reconciler) failureOfRemoved(rep *replica) *revision.Failure {
	if rep.ready() || r.verified(rep.revision) || apps.KindOf(r.in.Workload) != "StatefulSet" || slices.Contains(r.regular, rep) {
		return nil
	}
	for _, c := range rep.Containers {
		if !c.Ready && !c.RunningSince.IsZero() && r.in.Now.Wall.Sub(c.RunningSince) >= minTrialTime {
			return revision.NewFailure(rep.Pod.Name, c, "was not ready when a scale-down removed the pod")
		}
	}
	return nil
}

// hasOldPods reports whether some pod is stopping, or has yet to get its update.
func (r *reconciler) hasOldPods() bool {
	for _, owned := range r.in.OwnedPods {
		if owned.Postponed || !owned.Admitted && !owned.AwaitsAdmission {
			return true
		}
	}
	return false
}

// verifyLabelChange spares the declared revision its trial if it restarts nothing. It then works as well as the pod's
// revision, even if no pod is ready.
func (r *reconciler) verifyLabelChange() {
	if r.awaitsHook {
		return
	}
	for _, rep := range r.all() {
		if rep.RunsCurrentSpec && !r.verified(r.declared.id) && r.verified(rep.revision) && r.onlyLabelsDiffer(rep) {
			r.rollout.History = r.rollout.History.WithAlias(rep.revision, r.declared.id)
		}
	}
}

// keepGoodTemplates stores the template of each good revision, and finds the last one.
func (r *reconciler) keepGoodTemplates() {
	var templates map[string]*corev1.PodTemplateSpec
	r.good = r.current
	for _, good := range r.rollout.History.Good {
		if good.Template != r.current.id {
			templates = withTemplate(templates, good.Template, r.findTemplate(good.Template))
		}
	}
	r.rollout.Templates = templates
	if last := templates[r.rollout.History.LastGood().Template]; last != nil {
		r.good = r.in.version(last)
	}
	if r.onTrial(r.current.id) { // it has failed during its probation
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
	history := &r.rollout.History
	if r.recreate && len(history.Held) > 0 {
		name = history.Held[0] // two revisions must not run together, so one held pod holds all
	}
	return history.Choose(name, progress)
}

// chooseTarget makes the last good revision the target while the declared one is withheld. That is the whole rollback.
func (r *reconciler) chooseTarget() {
	if r.good.id == r.declared.id && (!r.awaitsHook || r.verified(r.good.id)) {
		r.good = r.declared // other images and values of the same template need only pins
		return
	}
	if !r.withheld() {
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
			rep.updateDisabled = false // no strategy keeps a pod from going back
		}
	}
}

// Pins returns the pins for the containers that a pod has from its workload.
func (r *Rollout) Pins(p *corev1.Pod) pod.Pins {
	if r.History.IsSettled() {
		return pod.Pins{}
	}
	id := RevisionOf(p)
	return r.History.Pins(p.Name, id, id == r.History.Desired.Template)
}

// SidecarSets returns the sets of the revision that a pod starts from, or nil if it gets those that select it.
func (r *Rollout) SidecarSets(p *corev1.Pod) *revision.SidecarSets {
	if r.History.IsSettled() {
		return nil
	}
	id := RevisionOf(p)
	return r.History.SidecarSets(p.Name, id, id == r.History.Desired.Template)
}

// describeFailure explains why the pods do not run the declared revision.
func (r *reconciler) describeFailure() string {
	restart := ""
	if CannotRestart(r.in.Workload) == "" {
		restart = "nodelet restart " + apps.KeyOf(r.in.Workload).String()
	}
	history := &r.rollout.History
	text := history.Describe(r.onFailure(), restart)
	heldForData := len(history.Held) > 0 && r.onFailure() != apps.OnFailureHold && history.Failure.Set == ""
	if heldForData && apps.KindOf(r.in.Workload) == "Deployment" && !history.LastGood().HadSuccessor {
		text += "; it also goes back at the progress deadline, unless that annotation is Hold"
	}
	return text
}
