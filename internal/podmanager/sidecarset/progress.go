package sidecarset

import (
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/kruise"
)

// Progress summarizes the rollout of the newest revision.
type Progress struct {
	// State is one of the pod states. StateUpdated includes a completed partition, and StateOld means that updates are
	// disabled.
	State   string
	Message string
	// Pod is the pod that failed or that the rollout waits for.
	Pod types.NamespacedName
}

// stateStopped blocks a rollout, because a stopped pod cannot become ready with the new revision.
const stateStopped = "Stopped"

func (d *decider) progress(matched []RolloutPod) Progress {
	podStatuses := map[types.NamespacedName]PodUpdateStatus{}
	for _, r := range d.out.PodStatuses {
		podStatuses[r.Key] = r
	}
	u := &d.latest.Set.Spec.UpdateStrategy
	byState := map[string][]PodUpdateStatus{}
	for i := range matched {
		r := podStatuses[matched[i].Key]
		state := matched[i].rolloutState(u, r.State)
		byState[state] = append(byState[state], r)
	}
	if len(byState[StateOld])+len(byState[stateStopped]) <= Partition(u.Partition, len(matched)) {
		delete(byState, stateStopped)
		delete(byState, StateOld)
	}
	message := fmt.Sprintf("%d of %d pods updated and ready", d.out.Status.UpdatedReadyPods, len(matched))
	for _, state := range []string{StateRolledBack, StateFailed, StateUpdating, StateOld, StateNotUpgradable, stateStopped} {
		if len(byState[state]) > 0 {
			return d.progressAt(state, byState[state][0], message)
		}
	}
	if slices.ContainsFunc(d.out.PodStatuses, func(r PodUpdateStatus) bool { return r.State == StateNotInjected }) {
		message += "; some matching pods run without the sidecars, see `nodelet sidecarsets " + d.Name + "`"
	}
	return Progress{State: StateUpdated, Message: message}
}

// progressAt describes a rollout in terms of the pod that failed or that blocks it.
func (d *decider) progressAt(state string, r PodUpdateStatus, message string) Progress {
	u := &d.latest.Set.Spec.UpdateStrategy
	out := Progress{State: state, Message: message, Pod: r.Key}
	switch {
	case state == stateStopped:
		out.State, out.Message = StateOld, message+"; the other pods are stopped"
	case state == StateNotUpgradable:
		out.Message += "; recreate the other pods to change " + r.Error
	case r.Error != "":
		out.Message += "; " + r.Error
	}
	switch {
	case state == StateOld && d.failedRevision() != "":
		message += "; revision " + d.failedRevision() + " failed; edit or restart the set to continue the rollout"
		return Progress{State: StateFailed, Message: message}
	case state == StateOld && !u.Paused && u.Type != kruise.NotUpdate:
		out.State = d.waitingState(r)
	}
	return out
}

// failedRevision names the revision that has stopped the rollout, or returns "".
func (d *decider) failedRevision() string {
	switch {
	case len(d.out.FailedConfigs) > 0:
		return formatRevision(d.out.FailedConfigs[0])
	case d.out.Fallback != "":
		return d.latest.Name
	}
	return ""
}

// waitingState returns the state of a rollout that has not reached a pod. Clients stop waiting after the progress
// deadline, but the rollout continues when the pod is no longer blocked.
func (d *decider) waitingState(r PodUpdateStatus) string {
	if r.Error != "" && !d.BlockedSince.IsZero() && d.BlockedSince.Since(d.Now) >= d.options.Deadline {
		return StateFailed
	}
	return StateUpdating
}

// rolloutState returns the state of a pod with regard to the newest revision, or "" if the rollout does not wait for it.
// Its update status may still show the failure of an earlier revision.
func (p *RolloutPod) rolloutState(u *kruise.UpdateStrategy, podStatus string) string {
	switch {
	case p.RolledBack:
		return StateRolledBack
	case p.Updated && (p.Ready || p.Suspended):
		return ""
	case p.Updated && podStatus == StateFailed, podStatus == StateNotUpgradable:
		return podStatus
	case p.Updated:
		return StateUpdating
	case u.Selector != nil && !selects(u.Selector, labels.Set(p.Labels)):
		return ""
	case p.Suspended:
		return stateStopped
	}
	return StateOld
}
