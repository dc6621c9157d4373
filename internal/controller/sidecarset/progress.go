package sidecarset

import (
	"fmt"
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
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
	if len(byState[StateOld])+len(byState[stateStopped]) <= Partition(strategy.Partition, len(matched)) {
		delete(byState, stateStopped)
		delete(byState, StateOld)
	}
	message := fmt.Sprintf("%d of %d pods updated and ready", d.out.Status.UpdatedReadyPods, len(matched))
	for _, state := range []string{StateRolledBack, StateFailed, StateUpdating, StateOld, StateNotUpgradable, stateStopped} {
		if len(byState[state]) > 0 {
			return d.progressAt(state, byState[state][0], message)
		}
	}
	if slices.ContainsFunc(d.out.PodStatuses, func(status PodUpdateStatus) bool { return status.State == StateNotInjected }) {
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

// progressAt describes a rollout in terms of the pod that failed or that blocks it.
func (d *decider) progressAt(state string, status PodUpdateStatus, message string) Progress {
	out := Progress{State: state, Message: message, Pod: status.Key, Failure: d.workloadFailure}
	switch {
	case state == stateStopped:
		out.State = StateOld
		out.Message += "; the other pods are stopped"
	case state == StateNotUpgradable:
		out.Message += "; recreate the other pods to change " + status.Error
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
	case p.Updated && podState == StateFailed, podState == StateNotUpgradable:
		return podState
	case p.Updated:
		return StateUpdating
	case !inRollout(strategy, p.Labels):
		return ""
	case p.Suspended:
		return stateStopped
	}
	return StateOld
}
