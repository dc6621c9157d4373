package sidecarset

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/controller/hotupgrade"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
)

// RolloutPod is the rollout state of a pod that a set selects.
type RolloutPod struct {
	Key    types.NamespacedName
	Labels map[string]string
	// Updated means that the pod has been assigned the latest revision.
	Updated bool
	// Updatable means that the pod can be updated in place now.
	Updatable bool
	// RolledBack means that the latest revision failed in this pod. The rollout does not give the pod that revision again, and
	// counts the pod as unavailable.
	RolledBack bool
	// Suspended means that the pod must not run now. Being suspended does not make a pod count as unavailable.
	Suspended bool
	// DownByWorkload means that the pod is unready, and keeps a failed revision of its workload. The rollout updates such a pod,
	// but does not wait for the pod to become available.
	DownByWorkload bool
	// Available means that the pod is running and ready, its sidecars run their assigned revision, and no hot upgrade is
	// in progress. An updated pod must also have stayed ready, and have passed the post-update gate.
	Available bool

	// CurrentVerified means that the revision that the pod has is verified.
	// TargetVerified means that the revision that the pod should get is verified.
	// Both fields are costly to compute, so they are set only when there are pods to update.
	CurrentVerified bool
	TargetVerified  bool

	// Workload identifies the pod's workload if the update would take the pod down, and the workload limits how many pods may be
	// down. Otherwise it is "".
	Workload string
	// Spare is how many more pods of that workload may be taken down.
	Spare int
	// The remaining fields decide the order in which the pods are updated.
	ReadySince time.Time
	Phase      corev1.PodPhase
	Restarts   int32
	Created    time.Time
}

// newRolloutPod returns the part of a pod's rollout state that does not depend on its sidecars.
func newRolloutPod(p *PodState) RolloutPod {
	return RolloutPod{
		Key:            p.key(),
		Labels:         p.Pod.Labels,
		Suspended:      p.Suspended,
		DownByWorkload: p.DownByWorkload,
		ReadySince:     p.Since,
		Phase:          p.Phase,
		Restarts:       p.Restarts,
		Created:        p.Created,
	}
}

// rolloutPod returns the rollout state of a pod that has the set. inj is the pod's injection state after its step in this
// decision.
func (d *decider) rolloutPod(p *PodState, inj pod.Injection) RolloutPod {
	// If this decision has just changed the pod, the worker's report does not reflect that change yet.
	reportIsCurrent := p.StatusCurrent && !d.hasUpdate[p.key()]
	waits := d.awaitsRelease(p, new(d.out.Groups.releaseStateFor(p.Pod)))

	out := newRolloutPod(p)
	out.Updated = !waits && d.isUpdated(p, inj)
	// The state from before the step counts too. A pod whose retry this decision allows thus keeps its share of maxUnavailable, and
	// no other pod is updated in its place.
	out.RolledBack = d.targetWasRolledBack(p, inj) || d.targetWasRolledBack(p, *p.Injection) || d.failureState(p) == StateRolledBack
	out.Updatable = !waits && reportIsCurrent && d.acceptsRevision(p, inj)

	serves := p.Ready && p.Phase == corev1.PodRunning
	settled := reportIsCurrent && d.runsCurrentSpec(p, inj) && !hotupgrade.InProgress(inj)
	// An updated pod counts against maxUnavailable until it has stayed ready with the revision and has passed the post-update gate.
	onTrial := out.Updated && (!stayedReady(inj) || !d.postGateOpen(p))
	out.Available = serves && settled && !onTrial
	return out
}

// isUpdated reports whether a pod has the latest revision or is being updated to it.
func (d *decider) isUpdated(p *PodState, inj pod.Injection) bool {
	return d.isNewest(p, inj.Revision) && d.slotsConsistent(inj) && len(inj.ImmutableChanges) == 0
}

// acceptsRevision reports whether a pod can get the latest revision now, as far as the pod's own state is concerned.
func (d *decider) acceptsRevision(p *PodState, inj pod.Injection) bool {
	if p.BlockReason != "" || len(inj.ImmutableChanges) > 0 {
		return false
	}
	return !mustFinishHotUpgrade(p, inj) && d.preGateOpen(p)
}

// mustFinishHotUpgrade reports whether a hot upgrade in progress must finish before the pod gets the next revision. The upgrade
// must finish if a slot is being emptied, or if all new slots are ready. While a new slot is not ready, the next revision does
// not wait, because it may be the fix.
func mustFinishHotUpgrade(p *PodState, inj pod.Injection) bool {
	for name, slots := range inj.HotUpgrades {
		h := hotupgrade.Sidecar{Name: name, Slots: slots, Containers: p.slotContainers(name)}
		if h.EmptyingBlocksEdits() {
			return true
		}
	}
	return hotupgrade.AnySidecar(inj, hotupgrade.AwaitsHandover) && !hotupgrade.AnySidecar(inj, hotupgrade.AwaitsNewSlot)
}

// runsCurrentSpec reports whether all of the set's containers were started from the current pod spec.
func (d *decider) runsCurrentSpec(p *PodState, inj pod.Injection) bool {
	return !slices.ContainsFunc(d.containerNames(inj), func(name string) bool { return !p.Containers[name].RunsCurrentSpec })
}

// containerNames returns the sorted names that the set's long-running containers have in the pod.
func (d *decider) containerNames(inj pod.Injection) (names []string) {
	set := d.Revisions.Of(inj.Revision)
	if set == nil {
		return nil
	}
	for _, name := range injection.LongRunningNames(set) {
		if _, hot := inj.HotUpgrades[name]; hot {
			slots := kruise.SlotNames(name)
			names = append(names, slots[:]...)
		} else {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
