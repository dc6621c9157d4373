package sidecarset

import (
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/controller/hotupgrade"
	"nodelet.dev/nodelet/internal/controller/minready"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// Input is the desired and observed state of one SidecarSet.
type Input struct {
	Name string
	// History holds the set's revisions, newest last.
	History History
	// Deleted means that no source declares the set any more.
	Deleted    bool
	Revisions  injection.RevisionIndex
	Pods       []PodState
	Namespaces injection.Namespaces
	// PullingImages postpones new updates until the set's images are pulled.
	PullingImages bool
	// BlockedSince is when the latest revision became blocked for some pod, or zero.
	BlockedSince pod.Timestamp
	// StabilizationPeriod is how long the first pod of a new revision must stay ready. In a hot upgrade, the new slot of every pod
	// must also stay ready for this long before the handover.
	StabilizationPeriod time.Duration
	// HotUpgradeVersion is an unused SIDECARSET_VERSION for the hot-upgrade containers that start in this step.
	HotUpgradeVersion int64
	Now               pod.Timestamp

	// The following functions may be nil.
	//
	// Values returns the current ConfigMap and Secret values that a pod's containers read.
	Values func(*corev1.Pod) pod.Inputs `json:"-"`
	// Neighbours describes the pods of the other workloads that are declared in the same file as a pod. Package revision does not
	// count the pod's crashes while one of those pods is still starting.
	Neighbours func(of types.NamespacedName) revision.Neighbours `json:"-"`
	// GroupExists reports whether a group that has no pods now may get pods again. If so, the group's release state is kept.
	GroupExists func(key string) bool `json:"-"`
	// Spare returns how many more pods of a pod's workload may be taken down. limited is false if no limit applies to the given
	// pod, because the pod is down already, has no workload, or its workload sets no limit.
	Spare func(*corev1.Pod) (pods int, limited bool) `json:"-"`
}

// Decision holds the pod updates to apply and the status to publish.
type Decision struct {
	PodUpdates []PodUpdate
	// PodsToReplace lists the pods that are down, and cannot return to the last good revision in place.
	PodsToReplace []types.NamespacedName
	// UsedHotUpgradeVersion means that Input.HotUpgradeVersion was assigned to a container.
	UsedHotUpgradeVersion bool
	minready.Requeue
	// Groups holds the updated release state of each group. The caller must store it in the latest revision.
	Groups Groups
	// FailedGroups lists the groups in which this decision found that the latest revision has failed.
	FailedGroups []string
	// Evidence has each [revision.Result.Evidence] that exists, by group.
	Evidence    map[string]revision.Evidence
	Status      kruise.Status
	PodStatuses []PodUpdateStatus
	Progress    Progress
}

// Decide reconciles one set with all pods of the node. It decides whether the latest revision has failed, advances the updates
// in progress, and selects the next pods to update. Each pod takes at most one step, because its next step depends on the
// observed result.
func Decide(in Input) Decision {
	latest, ok := in.History.Latest()
	if !ok {
		return Decision{}
	}
	d := newDecider(in, latest)
	d.out.Groups = Groups{}
	if in.Deleted {
		maps.Copy(d.out.Groups, latest.Groups)
	} else {
		d.judgeGroups()
	}
	d.adoptUnmanagedGroups()
	var matched []RolloutPod
	for i := range in.Pods {
		if p, counts := d.syncPod(&in.Pods[i]); counts {
			matched = append(matched, p)
		}
	}
	d.out.Status = countPods(matched)
	d.out.Status.LatestRevision = latest.Name
	if !in.Deleted {
		d.updateNextPods(matched)
		d.out.Progress = d.progress(matched)
	}
	slices.SortFunc(d.out.PodUpdates, func(a, b PodUpdate) int { return pod.CompareKeys(a.Key, b.Key) })
	slices.SortFunc(d.out.PodStatuses, func(a, b PodUpdateStatus) int { return pod.CompareKeys(a.Key, b.Key) })
	return d.out
}

// decider holds the state of one call of Decide.
type decider struct {
	Input

	latest    Revision
	options   kruise.Extension              // of the latest revision
	hasUpdate map[types.NamespacedName]bool // pods that already have a step in this decision
	hashes    map[*kruise.SidecarSet]string // the cache of the method hash
	// notAvailableYet means that some pod is ready with a new revision, but has not been ready for long enough to be available.
	notAvailableYet bool
	// isUnsteady means that the latest revision has crashed, and that some pod has not been ready for long enough since.
	isUnsteady bool
	// awaitsFailedRelease means that some pod gets the latest revision only when its workload has been corrected.
	awaitsFailedRelease bool
	// workloadFailure is the failure of a workload that has been rolled back to running without the set, or nil.
	workloadFailure *apps.RevisionFailure
	out             Decision
}

func newDecider(in Input, latest Revision) *decider {
	return &decider{
		Input:     in,
		latest:    latest,
		options:   kruise.ExtensionOf(latest.Set),
		hasUpdate: map[types.NamespacedName]bool{},
		hashes:    map[*kruise.SidecarSet]string{},
	}
}

// countPods returns the counts of a set's status.
func countPods(matched []RolloutPod) kruise.Status {
	status := kruise.Status{MatchedPods: int32(len(matched))}
	for _, p := range matched {
		if p.Available {
			status.ReadyPods++
		}
		if p.Updated {
			status.UpdatedPods++
		}
		if p.Available && p.Updated {
			status.UpdatedReadyPods++
		}
	}
	return status
}

// syncPod advances a pod's update in progress and returns its rollout state. counts is false if the pod takes no part
// in the rollout.
func (d *decider) syncPod(p *PodState) (out RolloutPod, counts bool) {
	if p.Terminated {
		return RolloutPod{}, false
	}
	managed := d.manages(p)
	switch {
	case p.Injection == nil && managed:
		return d.syncUninjected(p)
	case p.Injection == nil:
		return RolloutPod{}, false
	case d.Revisions.Of(p.Injection.Revision) == nil:
		d.out.PodStatuses = append(d.out.PodStatuses, PodUpdateStatus{
			Key: p.key(), State: StateNotUpgradable,
			Error: "its revision " + p.Injection.Revision.Name + " is no longer in the history",
		})
		return RolloutPod{}, false
	}

	// A hot upgrade in progress is finished or rolled back even in a pod that the set no longer manages.
	step := d.newPodStep(p, managed)
	if step.advance() {
		d.addPodUpdate(p, &step.injection, step.events...)
	}
	if step.needsNewPod {
		d.out.PodsToReplace = append(d.out.PodsToReplace, p.key())
	}
	if !managed {
		d.removeSidecars(p, step.isAbandoned())
		return RolloutPod{}, false
	}
	d.out.PodStatuses = append(d.out.PodStatuses, d.podStatus(p, step.injection))
	return d.rolloutPod(p, step.injection), true
}

// syncUninjected handles a pod that was running before the set was created.
func (d *decider) syncUninjected(p *PodState) (out RolloutPod, counts bool) {
	if p.Excluded != nil {
		return d.syncExcluded(p)
	}
	if d.options.Existing != kruise.PodsInject || d.latest.Set.Spec.InjectionStrategy.Paused {
		d.out.PodStatuses = append(d.out.PodStatuses, PodUpdateStatus{Key: p.key(), State: StateNotInjected})
		return RolloutPod{}, false
	}
	status := PodUpdateStatus{Key: p.key(), State: StateOld, To: d.latest.Name, Error: p.BlockReason, Awaited: p.Awaited}
	if fields := newInitContainers(nil, d.latest.Set); len(fields) > 0 {
		status.State = StateNotUpgradable
		status.Error = strings.Join(fields, ", ")
	}
	d.out.PodStatuses = append(d.out.PodStatuses, status)

	out = newRolloutPod(p)
	out.Available = p.Ready
	out.Updatable = p.StatusCurrent && status.Error == "" && d.preGateOpen(p)
	return out, true
}

// syncExcluded handles a pod that runs without the set because its workload's good revision lacks the set. If the workload has
// failed with the set, the pod counts against maxUnavailable, so that the set does not break one workload after another.
func (d *decider) syncExcluded(p *PodState) (out RolloutPod, counts bool) {
	status := PodUpdateStatus{Key: p.key(), State: StateNotInjected, Error: p.Excluded.Reason}
	out = newRolloutPod(p)
	if p.Excluded.Failure != nil {
		status.State, out.RolledBack = StateRolledBack, true
		d.workloadFailure = p.Excluded.Failure
	}
	d.out.PodStatuses = append(d.out.PodStatuses, status)
	return out, out.RolledBack
}

// removeSidecars removes the sidecars from a pod that the set no longer manages. It does so if the set's on-delete policy is
// Remove, or if the sidecars keep the pod down (abandoned; see [podStep.isAbandoned]).
func (d *decider) removeSidecars(p *PodState, abandoned bool) {
	busy := d.hasUpdate[p.key()] || hotupgrade.InProgress(*p.Injection)
	requested := d.optionsFor(p).OnDelete == kruise.DeleteRemove && !p.Required
	if (requested || abandoned) && !busy {
		message := "Removing the containers of SidecarSet " + d.Name + ", which no longer selects the pod"
		d.addPodUpdate(p, nil, plan.Event{Type: corev1.EventTypeNormal, Reason: "SidecarsRemoved", Message: message})
	}
}

func (d *decider) addPodUpdate(p *PodState, injection *pod.Injection, events ...plan.Event) {
	d.out.PodUpdates = append(d.out.PodUpdates, PodUpdate{Key: p.key(), To: injection, Events: events})
	d.hasUpdate[p.key()] = true
}

// targetRevision returns the revision that a pod should get: the latest revision, with the pod's current configuration. If a
// ConfigMap or Secret has been deleted, the sidecar keeps the hash that it has, so the deletion starts no update. It also keeps a
// hash of nodelet 0.6.0 that only lacks the mounted Secrets, until [podStep.trackConfigHashes] has added them.
func (d *decider) targetRevision(p *PodState) pod.SidecarRevision {
	hashes := maps.Clone(p.ConfigHashes)
	for sidecarName, hash := range hashes {
		if p.Injection == nil {
			break
		}
		assigned, failed := p.Injection.Revision.ConfigHashes[sidecarName], p.Injection.RolledBackRevision.ConfigHashes[sidecarName]
		switch earlier := pod.WithoutMountedSecrets(hash); {
		case hash == "":
			hashes[sidecarName] = assigned
		case earlier != "" && !p.IgnoresMountedSecrets && (earlier == assigned || earlier == failed):
			hashes[sidecarName] = earlier
		}
	}
	return pod.SidecarRevision{Name: d.latest.Name}.WithConfigHashes(hashes)
}

// isNewest reports whether the revision r has the same containers and the same configuration as the pod's target. The names of
// the two revisions may still differ, for example after an edit of patchPodMetadata.
func (d *decider) isNewest(p *PodState, r pod.SidecarRevision) bool {
	target, set := d.targetRevision(p), d.Revisions.Of(r)
	if r.Equal(target) {
		return true
	}
	hasSameConfig := maps.Equal(r.ConfigHashes, target.ConfigHashes)
	return set != nil && hasSameConfig && d.hash(set) == d.hash(d.latest.Set)
}

// hash returns the hash of a set's containers. It caches the result, because a set has few revisions and many pods.
func (d *decider) hash(set *kruise.SidecarSet) string {
	if _, known := d.hashes[set]; !known {
		d.hashes[set] = injection.Hash(set)
	}
	return d.hashes[set]
}

// optionsFor returns the extension annotations that apply to a pod that has the set. They come from the latest revision. Once
// the set is deleted, they come from the revision that the pod has.
func (d *decider) optionsFor(p *PodState) kruise.Extension {
	if d.Deleted {
		return kruise.ExtensionOf(d.Revisions.Of(p.Injection.Revision))
	}
	return d.options
}

// updatesPods reports whether the set's strategy updates running pods at all.
func (d *decider) updatesPods() bool {
	return d.latest.Set.Spec.UpdateStrategy.Type != kruise.NotUpdate
}

// preGateOpen reports whether the set's pre-update gate allows the pod to be updated now.
func (d *decider) preGateOpen(p *PodState) bool {
	return d.options.PreGate == nil || d.options.PreGate.Matches(labels.Set(p.Pod.Labels))
}

// postGateOpen reports whether the set's post-update gate lets an updated pod count as available.
func (d *decider) postGateOpen(p *PodState) bool {
	return d.options.PostGate == nil || d.options.PostGate.Matches(labels.Set(p.Pod.Labels))
}
