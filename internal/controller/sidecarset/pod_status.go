package sidecarset

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/controller/hotupgrade"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/pod"
)

// podStatus returns a pod's entry in the set's status. inj is the pod's injection state after its step in this decision.
func (d *decider) podStatus(p *PodState, inj pod.Injection) PodUpdateStatus {
	status := PodUpdateStatus{
		Key: p.key(), To: inj.Revision.Name, Since: inj.AssignedAt.Wall, Error: p.BlockReason, Awaited: p.Awaited, Slots: describeSlots(inj),
	}
	if inj.LastReadyRevision.Name != status.To {
		status.From = inj.LastReadyRevision.Name
	}
	switch {
	case d.targetWasRolledBack(p, inj):
		status.State = StateRolledBack
		status.Error = fmt.Sprintf("revision %s %s", inj.RolledBackRevision, cmp.Or(inj.Cause, "did not become ready"))
	case d.failureState(p) != "":
		status.State = d.failureState(p)
		status.Error = fmt.Sprintf("revision %s %s", d.targetRevision(p), d.out.Groups[GroupOf(p.Pod)].Failure.Cause)
	case d.awaitsRelease(p, new(d.out.Groups.releaseStateFor(p.Pod))):
		status.State = StateOld
		status.Error = "its new configuration waits for the release of " + p.Release.Workload
		d.awaitsFailedRelease = d.awaitsFailedRelease || p.Release.failed()
	case len(inj.ImmutableChanges) > 0:
		status.State = StateNotUpgradable
		status.Error = strings.Join(inj.ImmutableChanges, ", ")
		status.Since = inj.ImmutableSince.Wall
	case inj.Failed, hotupgrade.AnySidecar(inj, hotupgrade.HasFailed):
		status.State = StateFailed
	case !d.isUpdated(p, inj):
		status.State = StateOld
	case stayedReady(inj) && !hotupgrade.InProgress(inj):
		status.State = StateUpdated
	default:
		status.State = StateUpdating
	}
	if status.Error == "" {
		status.Error = d.waitMessage(p, inj)
	}
	return status
}

// failureState returns the state of a pod whose group has stopped the rollout after a failure. The state is StateFailed if the
// pod keeps the failed revision, and StateRolledBack if the revision failed in this pod and the group is back at its good
// revision. For any other pod, the result is "".
func (d *decider) failureState(p *PodState) string {
	group := d.out.Groups[GroupOf(p.Pod)]
	switch {
	case !group.HasStopped() || group.Published() == nil:
	case group.KeepsFailedPods() && group.ActionFor(p.Pod.Name, "", revision.Reached).Unproven:
		return StateFailed
	case group.StartsFromGood() && group.Failure.Pod == p.Pod.Name:
		return StateRolledBack
	}
	return ""
}

// describeSlots returns, for each hot-upgrade sidecar, the name of the serving slot and the phase of any upgrade in progress.
// The set's status shows the result.
func describeSlots(inj pod.Injection) map[string]string {
	if len(inj.HotUpgrades) == 0 {
		return nil
	}
	out := map[string]string{}
	for name, slots := range inj.HotUpgrades {
		out[name] = kruise.SlotNames(name)[slots.Serving]
		if slots.State != pod.HotStable {
			out[name] += " " + string(hotupgrade.PhaseOf(slots.State))
		}
	}
	return out
}

// waitMessage describes what a pod's sidecars wait for: the first error of a sidecar, or else a hot-upgrade slot that is
// draining. It returns "" if there is neither.
func (d *decider) waitMessage(p *PodState, inj pod.Injection) string {
	for _, name := range d.containerNames(inj) {
		if problem := p.Containers[name].Problem; problem != "" {
			return name + ": " + problem
		}
	}
	for _, name := range slices.Sorted(maps.Keys(inj.HotUpgrades)) {
		if slots := inj.HotUpgrades[name]; hotupgrade.IsDraining(slots.State) {
			limit := cmp.Or(d.Revisions.DrainSeconds(slots), new(pod.GracePeriod(p.Pod)))
			return fmt.Sprintf("%s is draining, for at most %d s", kruise.SlotNames(name)[slots.Standby()], *limit)
		}
	}
	return ""
}

// reportPulling marks the outdated pods as waiting for images.
func (d *decider) reportPulling() {
	for i := range d.out.PodStatuses {
		if status := &d.out.PodStatuses[i]; status.State == StateOld && status.Error == "" {
			status.Error = "pulling the images of revision " + d.latest.Name
		}
	}
}
