package revision

import (
	"maps"
	"slices"

	"nodelet.dev/nodelet/internal/pod"
)

// Choice is the revision that a pod starts from.
type Choice int

const (
	// UseDesired is the template in the manifests, with the current builds of its tags and the current values.
	UseDesired Choice = iota
	// UseGood is a stored revision, with the current Secrets. If the pod's template belongs to one of the revisions in Good, the
	// pod keeps that revision. Otherwise it gets the good revision.
	UseGood
	// UseCurrent is the last revision that reached all pods of a workload.
	UseCurrent
)

// Progress is how far a rollout has come for one pod. The workload or the SidecarSet sets that pace.
type Progress int

const (
	// Reached means that the rollout has given the pod the desired template, or would create it with that template.
	Reached Progress = iota
	// Pending means that the rollout has not come to the pod yet.
	Pending
	// LeftOut means that the workload is paused, or that the pod is below its partition.
	LeftOut
)

// Action is what a pod starts from, now and after a restart or a reboot.
type Action struct {
	From Choice
	// Reason says why the pod starts from a stored revision. It is "" for UseDesired.
	Reason string
	// Directives make the pod's containers start from the images and ConfigMap values of the chosen revision.
	Directives pod.Directives
	// Sets has the SidecarSets that a workload's pod gets. If it is nil, the pod gets the sets that select it.
	Sets *SidecarSets
	// Unproven means that the pod has the desired revision, and that no pod has been available with what this pod runs.
	Unproven bool
	// OnTrial means that the release can still fail: this pod is Unproven, or there is a candidate that has not settled.
	OnTrial bool
	// RetriesSets means that the pod failed after it had gained or lost a SidecarSet, and that this change is now tried again.
	RetriesSets bool
}

// ActionFor returns the action for a pod with the given template, which is "" if the pod does not exist yet.
func (rs *ReleaseState) ActionFor(podName, template string, progress Progress) Action {
	var a Action
	a.From, a.Reason = rs.choose(podName, progress)
	a.Unproven = slices.Contains(rs.Unproven, podName)
	a.OnTrial = a.Unproven || rs.Candidate != nil
	a.Directives = pod.Directives{Outdated: rs.Outdated, Unproven: len(rs.Good) > 0 && (a.Unproven || !rs.IsProven(template))}
	a.Directives.NeedsCheck = slices.Contains(rs.Migrated, podName) && !rs.LastGood().Change.Exists()
	a.Directives.Checks = rs.checkRequestsOf(podName)
	if f := rs.Failure; f != nil && !rs.HasStopped() && progress == Reached {
		a.RetriesSets = f.Pod == podName && len(f.SetVersions) > 0
	}
	if rs.dropsNewSet() {
		a.Sets = rs.LastGood().Sets
	}
	if i := rs.find(template); i >= 0 && a.From != UseDesired {
		good := rs.Good[i]
		a.Directives.Checks = nil // the next start has the good image
		a.Sets, a.Directives.Mounted, a.Directives.Containers = good.Sets, good.Mounted, map[string]pod.Inputs{}
		for _, name := range slices.Sorted(maps.Keys(good.Containers)) {
			a.Directives.Containers[name] = good.Containers[name].Inputs
			a.Directives.Mounted = a.Directives.Mounted.Or(good.Containers[name].ConfigMaps)
		}
	}
	return a
}

// choose returns the revision that a pod starts from. The first case that applies decides.
func (rs *ReleaseState) choose(podName string, progress Progress) (from Choice, reason string) {
	switch {
	// A pod that may have migrated its data does not go back, even if the rollout has not reached it. Migrated is empty if the user
	// has allowed the rollback, and once a rollback has been decided.
	case slices.Contains(rs.Migrated, podName):
		return UseDesired, ""
	case progress == LeftOut:
		return UseCurrent, "the rollout leaves it out"
	case len(rs.Good) == 0:
		return UseDesired, ""
	case rs.StartsFromGood(), rs.KeepsFailedPods() && !slices.Contains(rs.Unproven, podName):
		return UseGood, "the desired revision has failed"
	case progress == Pending, rs.AwaitsHook: // the new values may not suit the old template
		return UseGood, "the desired revision waits"
	}
	return UseDesired, ""
}

// dropsNewSet reports whether a newly added sidecar has failed in a pod that must keep the new template because of its data. The pod
// then goes back only to the SidecarSets that it had.
func (rs *ReleaseState) dropsNewSet() bool {
	return rs.NoRollbackReason.concernsData() && rs.Failure != nil && rs.Failure.Set != ""
}

// FollowsManifests reports whether every pod simply starts from the manifests, without directives. Callers can then skip ActionFor.
func (rs *ReleaseState) FollowsManifests() bool {
	onlyDesired := len(rs.Good) == 1 && rs.Good[0].Template == rs.Desired.Template
	isIdle := rs.State == Settled && !rs.AwaitsHook && len(rs.Outdated) == 0
	return len(rs.Good) == 0 || (onlyDesired && isIdle)
}

// findOutdated lists the containers that must restart to get the revision of their pod. It covers revisions that have the same
// template, and differ only in a build or in values. No rollout would restart those containers.
func (j *judge) findOutdated() {
	var outdated, earlier []string
	// A retry takes down one working pod at a time.
	mayTakeDown := len(j.Outdated) == 0 && !slices.ContainsFunc(j.pods(j.isOnTrial), func(p *Pod) bool { return !j.isAvailable(p) })
	for i := range j.in.Pods {
		p := &j.in.Pods[i]
		retries := j.awaitsRetry(p) && (mayTakeDown || !p.ready())
		mayTakeDown = mayTakeDown && !retries
		for _, c := range p.Containers {
			switch {
			case c.ID == "":
			case slices.Contains(j.Outdated, c.ID), retries && j.wentBack(c), j.hasOtherInputs(p, c), j.inheritsBackoff(p, c):
				outdated = append(outdated, c.ID)
			case slices.Contains(j.StartedEarlier, c.ID):
				earlier = append(earlier, c.ID)
			}
			if j.Candidate != nil && j.hidesEarlierStart(c) {
				earlier = append(earlier, c.ExitedID)
			}
		}
	}
	j.Outdated, j.StartedEarlier = outdated, earlier
}

// awaitsRetry reports whether a pod went back to the good build or values, and must restart a container to try the release again.
func (j *judge) awaitsRetry(p *Pod) bool {
	return (j.State == Trial || j.State == Retry) && p.Reached && !p.Suspended && slices.ContainsFunc(p.Containers, j.wentBack)
}

// wentBack reports whether a container has failed with the new build or values, and now runs pinned to the good revision.
func (j *judge) wentBack(c Container) bool {
	return c.PinHash != "" && slices.Contains(j.Release.RestoredContainers, c.Name)
}

// hasOtherInputs reports whether a container started from another build or other values than its pod should have now, and must
// therefore restart. A pod that runs a good revision or the candidate is left alone, except for a container that the update to the
// candidate has missed, and that still has the pin of the earlier revision.
func (j *judge) hasOtherInputs(p *Pod, c Container) bool {
	runsCandidate := j.Candidate != nil && j.runs(p, *j.Candidate) && c.PinHash == ""
	if j.RunsGood(p) || runsCandidate {
		return false
	}
	progress := Pending
	if p.Reached {
		progress = Reached
	}
	if pin, pinned := j.ActionFor(p.name(), p.Template, progress).Directives.Containers[c.Name]; pinned {
		// A container that was created with this pin would only start from the same inputs again.
		return c.Differs(pin) && c.PinHash != pin.Hash() && (j.StartsFromGood() || j.in.Withdrawn || !p.ready())
	}
	migrating := c.Init && !c.RunningSince.IsZero()
	// The pod is not ready, and its values have been edited since it started. The edit may be the correction.
	return p.Reached && !migrating && c.ValuesDiffer(c.Next)
}
