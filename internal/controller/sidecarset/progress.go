package sidecarset

import (
	"fmt"
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/revision"
)

// Progress summarizes the rollout of the newest revision.
type Progress struct {
	// State is one of the constants that also describe a pod, such as StateUpdating. StateUpdated includes a rollout that has
	// updated all pods outside its partition. StateOld means that the remaining pods are not being updated: the strategy is paused
	// or NotUpdate, the pods are stopped, or they wait for a release of their workload that has failed.
	State   string
	Message string
	// Pod is the pod that failed or that the rollout waits for.
	Pod types.NamespacedName
	// IsStalled means that pods lack the revision, that no update is under way, and that no pause is the reason.
	IsStalled bool
	// Remedy says how pods in StateNotUpgradable get the revision.
	Remedy string
	// Failure is set while the newest revision has failed.
	Failure *apps.RevisionFailure
	// FailedGroup is the key of the group in which the revision has failed.
	// ReleaseState is the release state of that group.
	// Both fields are zero if Failure is the failure of a workload that has been rolled back to running without the set.
	FailedGroup  string
	ReleaseState *revision.ReleaseState
}

// stateStopped is the rollout state of a stopped pod that is not updated yet. The rollout cannot complete, because a stopped pod
// cannot become ready with the new revision.
const stateStopped = "Stopped"

// progress summarizes the rollout. The pod in the worst state determines the state of the rollout.
func (d *decider) progress(matched []RolloutPod) Progress {
	if failed := d.failedProgress(); failed.State != "" {
		return failed
	}
	statuses := map[types.NamespacedName]PodUpdateStatus{}
	for _, status := range d.out.PodStatuses {
		statuses[status.Key] = status
	}
	strategy := &d.latest.Set.Spec.UpdateStrategy
	byState := map[string][]PodUpdateStatus{}
	for i := range matched {
		status := statuses[matched[i].Key]
		state := matched[i].rolloutState(strategy, status.State)
		byState[state] = append(byState[state], status)
	}
	// The rollout does not wait for the pods that the partition keeps.
	old, partition := len(byState[StateOld])+len(byState[stateStopped]), Partition(strategy.Partition, len(matched))
	if old+len(byState[StateNotUpgradable]) <= partition {
		delete(byState, StateNotUpgradable)
	}
	if old <= partition {
		delete(byState, stateStopped)
		delete(byState, StateOld)
	}
	message := fmt.Sprintf("%d of %d pods updated and ready", d.out.Status.UpdatedReadyPods, len(matched))
	for _, state := range []string{StateRolledBack, StateFailed, StateUpdating, StateOld, StateNotUpgradable, stateStopped} {
		if len(byState[state]) > 0 {
			return d.withStall(d.progressAt(state, byState[state][0], message), byState)
		}
	}
	switch leavesPodsOut := d.hasPodIn(StateNotInjected); {
	case len(matched) == 0 && leavesPodsOut:
		message = "it reaches no running pod; new pods get its sidecars, and `nodelet restart` adds them to a workload's pods"
	case len(matched) == 0:
		message = "it reaches no running pod; new pods that match its selector get its sidecars"
	case leavesPodsOut:
		message += "; some matching pods run without the sidecars, see `nodelet sidecarsets " + d.Name + "`"
	}
	if d.isUnsteady {
		return Progress{State: StateUpdating, Message: message + "; " + revision.SteadinessNote}
	}
	// The rollout is not complete until a pod is available. If the user applied the next revision now, that revision could not be
	// rolled back to this revision.
	if d.notAvailableYet {
		return Progress{State: StateUpdating, Message: message}
	}
	return Progress{State: StateUpdated, Message: message}
}

func (d *decider) hasPodIn(state string) bool {
	return slices.ContainsFunc(d.out.PodStatuses, func(status PodUpdateStatus) bool { return status.State == state })
}

// withStall sets IsStalled and Remedy in the progress of an unfinished rollout. byState has the pods that the rollout waits for.
func (d *decider) withStall(out Progress, byState map[string][]PodUpdateStatus) Progress {
	waiting := map[types.NamespacedName]bool{}
	for _, status := range slices.Concat(byState[StateOld], byState[StateNotUpgradable]) {
		waiting[status.Key] = true
	}
	isExpected := d.isPaused() || d.hasPodIn(StateUpdating) || out.State == StateOld
	var stalled *PodState
	for i := range d.Pods {
		switch p := &d.Pods[i]; {
		case !waiting[p.key()]:
			isExpected = isExpected || out.State == StateUpdating && d.isHeldByOwner(p)
		case d.mayStayOld(p):
		case p.IsChanging && out.State == StateNotUpgradable:
			return Progress{State: StateUpdating, Message: out.Message + "; waiting for the update of pod " + p.Pod.Name, Pod: p.key()}
		case stalled == nil && !p.IsChanging:
			stalled = p
		}
	}
	out.IsStalled = stalled != nil && !isExpected
	if out.State == StateNotUpgradable {
		out.Remedy = d.remedyForNotUpgradable(stalled)
		out.Message += "; " + out.Remedy
	}
	return out
}

func (d *decider) isPaused() bool {
	strategy := &d.latest.Set.Spec.UpdateStrategy
	return !d.updatesPods() || strategy.Paused || MaxUnavailable(strategy.MaxUnavailable, len(d.Pods)) == 0
}

// isHeldByOwner reports whether an updated pod keeps its share of maxUnavailable until the user opens a gate or starts the pod.
func (d *decider) isHeldByOwner(p *PodState) bool {
	return d.manages(p) && !p.Terminated && (!d.postGateOpen(p) || p.StoppedByUser)
}

// mayStayOld reports whether a pod needs no update now. The next run of a Job gets the revision anyway.
func (d *decider) mayStayOld(p *PodState) bool {
	return !d.preGateOpen(p) || p.Suspended || !runsForever(p.Pod)
}

// remedyForNotUpgradable says how a pod gets an edit that needs a new pod. p is nil if no pod needs that now.
func (d *decider) remedyForNotUpgradable(p *PodState) string {
	if p == nil {
		return "new pods get the edit"
	}
	remedy := "delete and apply " + objects.RefOf(p.Pod).String() + " again, because nodelet restart replaces only a workload's pods"
	if owner, isOwned := apps.OwnerOf(p.Pod); isOwned {
		remedy = "run nodelet restart " + owner.String()
	}
	if p.Injection != nil && d.options.Scope != kruise.ScopeContainer {
		remedy += "; with the annotation " + kruise.AnnotationUpdateScope + ": Container, running pods get more than a new image"
	}
	return remedy
}

// progressAt describes a rollout in terms of the pod that failed or that blocks it.
func (d *decider) progressAt(state string, status PodUpdateStatus, message string) Progress {
	out := Progress{State: state, Message: message, Pod: status.Key, Failure: d.workloadFailure}
	switch {
	case state == stateStopped:
		out.State = StateOld
		out.Message += "; the other pods are stopped"
	case state == StateNotUpgradable:
		out.Message += "; only a new pod can get the change of " + status.Error
	case status.Error != "":
		out.Message += "; " + status.Error
	}
	if state == StateOld && d.updatesPods() && !d.latest.Set.Spec.UpdateStrategy.Paused && !d.awaitsFailedRelease {
		out.State = d.waitingState(status)
	}
	return out
}

// failedProgress describes the first group in which the latest revision has failed. The result is zero if there is no such
// group.
func (d *decider) failedProgress() Progress {
	for _, key := range slices.Sorted(maps.Keys(d.out.Groups)) {
		report, status := ReportOf(d.latest.Set, d.out.Groups[key]), d.out.Status
		if report.Reason == "" {
			continue
		}
		out := Progress{
			State: stateOf(report), Pod: types.NamespacedName{Namespace: NamespaceOfGroup(key), Name: report.Pod},
			Failure: report.Failure, FailedGroup: key, ReleaseState: new(d.out.Groups[key]),
		}
		if report.Failure == nil { // the release is only postponed; package problems describes a failure
			out.Message = fmt.Sprintf("%s; %d of %d pods ready", report.Message, status.ReadyPods, status.MatchedPods)
		}
		return out
	}
	return Progress{}
}

// stateOf returns the state of a rollout whose revision has failed.
func stateOf(report revision.Report) string {
	switch report.Reason {
	case apps.ReasonUpdating:
		return StateUpdating
	case apps.ReasonProgressDeadlineExceeded:
		return StateFailed
	}
	return StateRolledBack
}

// waitingState returns the state of a rollout that has yet to update the given pod. If the pod has been blocked for a whole
// progress deadline, the state is StateFailed, so that clients stop waiting. The rollout still continues when the pod is no
// longer blocked.
func (d *decider) waitingState(status PodUpdateStatus) string {
	blocked := status.Error != "" && !d.BlockedSince.IsZero()
	if blocked && d.BlockedSince.Since(d.Now) >= d.options.Deadline {
		return StateFailed
	}
	return StateUpdating
}

// rolloutState returns the state of a pod with regard to the latest revision, or "" if the rollout does not wait for the pod.
// podState is the state in the pod's own status entry, which may still show the failure of an earlier revision.
func (p *RolloutPod) rolloutState(strategy *kruise.UpdateStrategy, podState string) string {
	switch {
	case p.RolledBack:
		return StateRolledBack
	case p.Updated && (p.Available || p.Suspended || p.DownByWorkload):
		return ""
	case p.Updated && podState == StateFailed:
		return podState
	case p.Updated:
		return StateUpdating
	case !inRollout(strategy, p.Labels):
		return ""
	case podState == StateNotUpgradable:
		return podState
	case p.Suspended:
		return stateStopped
	}
	return StateOld
}
