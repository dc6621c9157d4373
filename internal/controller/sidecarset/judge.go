package sidecarset

import (
	"cmp"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/controller/hotupgrade"
	"nodelet.dev/nodelet/internal/controller/repair"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
)

// This file passes the state of each group's pods to package revision, which decides whether the latest revision works in that
// group.

// judgeGroups updates the release state of each group.
func (d *decider) judgeGroups() {
	members := map[string][]*PodState{}
	for i := range d.Pods {
		if p := &d.Pods[i]; d.isJudged(p) {
			members[GroupOf(p.Pod)] = append(members[GroupOf(p.Pod)], p)
		}
	}
	for key, h := range d.latest.Groups {
		// The release state of a group without pods is kept in two cases. A failed template must stay failed after the pods in which it
		// failed are gone. And a group that will get pods again must keep its good revision, as when its only pod is being replaced.
		if members[key] == nil && (templateFailed(h) || d.GroupExists == nil || d.GroupExists(key)) {
			d.out.Groups[key] = h
		}
	}
	for _, key := range slices.Sorted(maps.Keys(members)) {
		result := d.judgeGroup(members[key])
		d.out.Groups[key] = result.ReleaseState
		if result.Failed {
			d.out.FailedGroups = append(d.out.FailedGroups, key)
		}
		if result.Evidence.Exists() {
			if d.out.Evidence == nil {
				d.out.Evidence = map[string]revision.Evidence{}
			}
			d.out.Evidence[key] = result.Evidence
		}
	}
}

// adoptUnmanagedGroups records a good revision for each workload whose pods still run the set's sidecars, although the set
// stopped managing them before it had a good revision there. That can happen under an earlier nodelet version. The good revision
// is what a ready pod runs now. Nothing would roll those sidecars back, so they must keep their images.
func (d *decider) adoptUnmanagedGroups() {
	for i := range d.Pods {
		p := &d.Pods[i]
		serves := p.Injection != nil && p.StatusCurrent && p.Ready && stayedReady(*p.Injection)
		if !serves || !pod.FromWorkload(p.Pod) || d.manages(p) || d.Revisions.Of(p.Injection.Revision) == nil {
			continue
		}
		if key := GroupOf(p.Pod); len(d.out.Groups[key].Good) == 0 {
			d.out.Groups[key] = revision.FromRunning(d.podToJudge(p))
		}
	}
}

// manages reports whether the set is declared and selects a pod.
func (d *decider) manages(p *PodState) bool {
	return !d.Deleted && injection.Matches(d.latest.Set, p.Pod, d.Namespaces)
}

// isJudged reports whether a pod's health counts when package revision decides if the set's revision works. The pods of a Job do
// not count, because their sidecars are expected to exit.
func (d *decider) isJudged(p *PodState) bool {
	if p.Injection == nil || p.Terminated || d.Revisions.Of(p.Injection.Revision) == nil {
		return false
	}
	return runsForever(p.Pod) && d.manages(p)
}

func runsForever(p *corev1.Pod) bool {
	return cmp.Or(p.Spec.RestartPolicy, corev1.RestartPolicyAlways) == corev1.RestartPolicyAlways
}

func (d *decider) judgeGroup(members []*PodState) revision.Result {
	in := revision.Input{
		Desired:   d.latest.desired(d.desiredValues(members[0].Pod)),
		OnFailure: d.options.OnFailure,
		Deadline:  d.options.Deadline,
		Now:       d.Now,

		Neighbours:  d.Neighbours,
		RepairSince: func(name string) repair.Repair { return d.repairSince(name, members[0].Pod) },
	}
	for _, p := range members {
		in.Pods = append(in.Pods, d.podToJudge(p))
	}
	h, known := d.latest.Groups[GroupOf(members[0].Pod)]
	if !known {
		h = d.firstReleaseState(members, in.Pods)
	}
	h = h.Declare(in.Desired, d.Now)
	h.Urgent = h.Urgent || slices.ContainsFunc(members, func(p *PodState) bool { return p.Release.failedBefore(h.ConfiguredAt, d.Now) })
	for i, p := range members {
		switch {
		case d.awaitsRelease(p, &h): // the pod must not get the latest revision yet, so its health does not count for that revision
			in.Pods[i].Reached = false
			in.Withdrawn = in.Withdrawn || p.Release.failed()
		case d.targetWasRolledBack(p, *p.Injection) && !isRevision(h.Newest(), d.targetRevision(p)):
			in.Pods[i].Returned = d.hotFailure(p)
		}
	}
	result := revision.Judge(h, in, &d.out.Requeue)
	for _, p := range in.Pods {
		d.isUnsteady = d.isUnsteady || !p.Down && slices.Contains(result.Unsteady, p.Key.Name)
		if d.notAvailableYet || p.Down {
			continue
		}
		hasNoGoodRevision := len(result.Good) == 0
		d.notAvailableYet = hasNoGoodRevision || result.ActionFor(p.Key.Name, "", revision.Reached).Unproven
	}
	return result
}

// repairSince returns the repair that the latest revision begins or ends in a pod, compared with the named revision.
func (d *decider) repairSince(name string, p *corev1.Pod) repair.Repair {
	earlier := d.Revisions[name]
	if earlier == nil {
		return repair.Repair{}
	}
	return repair.Between(&injection.OnlySidecars(earlier, p).Spec, &injection.OnlySidecars(d.latest.Set, p).Spec)
}

// desiredValues returns the current ConfigMap and Secret values that the containers of the latest revision would read in a pod.
func (d *decider) desiredValues(p *corev1.Pod) pod.Inputs {
	if d.Values == nil {
		return pod.Inputs{}
	}
	return d.Values(injection.OnlySidecars(d.latest.Set, p))
}

// firstReleaseState returns the initial release state of a group that has no stored release state. Either the group is new, or an earlier
// nodelet version injected its pods.
func (d *decider) firstReleaseState(members []*PodState, pods []revision.Pod) revision.ReleaseState {
	var good []string
	for _, r := range d.History {
		wasReady := func(p *PodState) bool { return p.Injection.LastReadyRevision.Name == r.Name }
		if r.Name == d.latest.Fallback || slices.ContainsFunc(members, wasReady) {
			good = append(good, r.Name)
		}
	}
	if len(good) == 0 {
		return d.latest.Groups.releaseStateFor(members[0].Pod)
	}
	var failure *revision.Failure
	if d.latest.Fallback != "" || slices.ContainsFunc(d.latest.FailedConfigs, d.targetRevision(members[0]).Equal) {
		failure = revision.NewFailure("", revision.Container{}, "did not become ready")
		failure.At = d.Now
	}
	return revision.FromEarlierVersion(good, pods, failure)
}

func (d *decider) podToJudge(p *PodState) revision.Pod {
	inj := *p.Injection
	out := revision.Pod{
		View:     p.View,
		Key:      p.key(),
		Template: inj.Revision.Name,
		Reached:  d.isReached(p, inj.Revision),
		MinReady: max(d.options.MinReady, d.StabilizationPeriod),
		Down:     !p.Ready,
		// If the pod was already unready before it got the revision, the revision is not the cause. The added second allows for the
		// time of the Ready condition, which may be truncated to whole seconds.
		OthersMayBeAtFault: p.OthersOnTrial || !p.Since.Add(time.Second).After(inj.AssignedAt.Wall),
		LastStart:          p.LastStart,
		Containers:         Describe(d.Revisions, inj, p.Describe),

		HasDesiredValues: inj.Revision.Name == d.latest.Name && len(p.ConfigHashes) > 0,
	}
	for name, hash := range p.ConfigHashes {
		out.HasDesiredValues = out.HasDesiredValues && p.Containers[injection.ServingName(inj, name)].ConfigHash == hash
	}
	if p.StatusCurrent && p.Ready && !hotupgrade.InProgress(inj) && d.runsCurrentSpec(p, inj) {
		out.ReadySince = p.ReadySince
		// A quick restart may never show in the Ready condition. A start in the future predates a backward clock step, and is ignored.
		for _, c := range out.Containers {
			if age := d.Now.Wall.Sub(c.RunningSince); age >= -pod.MinClockStep && age < out.ReadySince.Since(d.Now) {
				out.ReadySince = pod.FromWallTime(c.RunningSince, d.Now)
			}
		}
	}
	return out
}

// Describe returns the state of the containers that a pod has from a set. For a hot-upgrade sidecar, it describes only the slot
// that has the newest version.
func Describe(index injection.RevisionIndex, inj pod.Injection, describe func(string) revision.Container) (out []revision.Container) {
	for _, name := range judgedNames(index, inj) {
		nameInPod := name
		slots, hot := inj.HotUpgrades[name]
		if hot {
			nameInPod = kruise.SlotNames(name)[slots.Working()]
		}
		c := describe(nameInPod)
		// After abandonRollback, a slot may belong to another revision than its pod. No restart would change that, so package revision
		// gets no instance to restart. Nor does it get the slot's image and values, which it would record as those of the pod's revision.
		if hot && !index.KeepsContainer(name, slots.Slot[slots.Working()].Revision, inj.Revision) {
			c.ID, c.Inputs = "", pod.Inputs{}
		}
		c.Name = name
		c.ConfigHash = inj.Revision.ConfigHashes[name]
		out = append(out, c)
	}
	return out
}

// judgedNames returns the names, as the set spells them, of the containers that a pod has from its current revision. An update
// does not replace regular init containers, so those are included only if the pod was created with that revision.
func judgedNames(index injection.RevisionIndex, inj pod.Injection) (names []string) {
	set := index.Of(inj.Revision)
	for _, c := range set.Spec.InitContainers {
		if !kruise.IsNative(c) && inj.Base.Name == inj.Revision.Name && !inj.IntoRunningPod {
			names = append(names, c.Name)
		}
	}
	return append(names, injection.LongRunningNames(set)...)
}

// isReached reports whether a pod with the revision r has its target. Unlike isNewest, it assumes that a sidecar whose
// configuration hash is not recorded yet, as in a new pod, has the current configuration.
func (d *decider) isReached(p *PodState, r pod.SidecarRevision) bool {
	complete := pod.SidecarRevision{Name: r.Name, ConfigHashes: d.targetRevision(p).ConfigHashes}
	return d.isNewest(p, complete.WithConfigHashes(r.ConfigHashes))
}

// isRetried reports whether the desired revision was edited or retried after a hot upgrade was rolled back in a pod.
func isRetried(h *revision.ReleaseState, inj pod.Injection) bool {
	return !h.HasStopped() && !h.Observed.Since.IsZero() && inj.AssignedAt.Before(h.Observed.Since)
}

// hotFailure returns the failure of a hot upgrade that the state machine has just rolled back in a pod.
func (d *decider) hotFailure(p *PodState) *revision.Failure {
	inj := p.Injection
	var failed revision.Container
	var changes []apps.Change
	for _, name := range slices.Sorted(maps.Keys(inj.HotUpgrades)) {
		if slots := inj.HotUpgrades[name]; hotupgrade.IsEmptyingSlot(slots.State) {
			failed = p.Describe(kruise.SlotNames(name)[hotupgrade.FailedSlot(slots)])
		}
		restored, tried := kruise.FindContainer(d.Revisions.Of(inj.Revision), name), kruise.FindContainer(d.latest.Set, name)
		if tried != nil && tried.Image != restored.Image {
			changes = append(changes, revision.ImageChange(restored.Image, tried.Image))
		}
	}
	failure := revision.NewFailure(p.Pod.Name, failed, cmp.Or(inj.Cause, "did not become ready"))
	failure.At, failure.Changed = inj.AssignedAt, changes
	return failure
}

// ReportOf explains why the pods of a group do not run the latest revision of a set.
func ReportOf(set *kruise.SidecarSet, group revision.ReleaseState) revision.Report {
	return group.Report(ManifestOf(set))
}

// ManifestOf describes a set for the advice after a failure.
func ManifestOf(set *kruise.SidecarSet) revision.Manifest {
	return revision.Manifest{
		Restart: "nodelet restart sidecarset/" + set.Name, Deadline: "the annotation " + kruise.AnnotationDeadline,
		Containers: injection.AsPodSpec(set).Containers,
	}
}
