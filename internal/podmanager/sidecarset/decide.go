package sidecarset

import (
	"slices"
	"sort"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/minready"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// Input is the desired and observed state of one SidecarSet.
type Input struct {
	Name string
	// History holds the set's revisions, newest last. Deleted means that no source declares the set.
	History    History
	Deleted    bool
	Revisions  RevisionIndex
	Pods       []PodState
	Namespaces Namespaces
	// PullingImages postpones new updates until the set's images are pulled.
	PullingImages bool
	// BlockedSince is when the latest revision became blocked for some pod, or zero.
	BlockedSince pod.Timestamp
	// StabilizationPeriod is how long the first pod of a new revision must stay ready if a sidecar has no readiness probe.
	// It applies to the new hot-upgrade container (slot) in every pod, with or without a probe.
	StabilizationPeriod time.Duration
	// HotUpgradeVersion is an unused SIDECARSET_VERSION for the hot-upgrade containers that start in this step.
	HotUpgradeVersion int64
	Now               pod.Timestamp
}

// Decision holds the pod updates to apply and the status to publish.
type Decision struct {
	PodUpdates []PodUpdate
	// UsedHotUpgradeVersion means that Input.HotUpgradeVersion was assigned to a container.
	UsedHotUpgradeVersion bool
	minready.Requeue
	// Failure is the failure state to store in the newest revision.
	Failure
	Status      kruise.Status
	PodStatuses []PodUpdateStatus
	Progress    Progress
}

// Decide reconciles one set with all pods of the node. It first advances the updates in progress, and then selects the
// next pods to update. Each pod takes at most one step, because the next one depends on the observed result.
func Decide(in Input) Decision {
	d := decider{Input: in, hasUpdate: map[types.NamespacedName]bool{}, hashes: map[*kruise.SidecarSet]string{}}
	latest, ok := in.History.Latest()
	if !ok {
		return d.out
	}
	d.latest, d.options = latest, kruise.ExtensionOf(latest.Set)
	d.out.Status.LatestRevision = latest.Name
	var matched []RolloutPod
	for i := range in.Pods {
		if m, counts := d.syncPod(&in.Pods[i]); counts {
			matched = append(matched, m)
		}
	}
	d.out.Status.MatchedPods = int32(len(matched))
	for _, m := range matched {
		if m.Updated {
			d.out.Status.UpdatedPods++
		}
		if m.Ready && m.UpdateApplied {
			d.out.Status.ReadyPods++
			if m.Updated {
				d.out.Status.UpdatedReadyPods++
			}
		}
	}
	if !in.Deleted {
		d.out.Failure = d.failure()
		d.selectPodsToUpdate(matched)
		d.out.Progress = d.progress(matched)
	}
	sort.Slice(d.out.PodUpdates, func(i, j int) bool { return pod.CompareKeys(d.out.PodUpdates[i].Key, d.out.PodUpdates[j].Key) < 0 })
	sort.Slice(d.out.PodStatuses, func(i, j int) bool { return pod.CompareKeys(d.out.PodStatuses[i].Key, d.out.PodStatuses[j].Key) < 0 })
	return d.out
}

// decider holds the state of one call of Decide.
type decider struct {
	Input

	latest    Revision
	options   kruise.Extension
	hasUpdate map[types.NamespacedName]bool // pods that already have a step in this decision
	hashes    map[*kruise.SidecarSet]string
	verified  map[version]bool // cached
	out       Decision
}

// hash caches Hash: a set has few versions and many pods.
func (d *decider) hash(s *kruise.SidecarSet) string {
	if _, known := d.hashes[s]; !known {
		d.hashes[s] = Hash(s)
	}
	return d.hashes[s]
}

// version is equal for revisions of a pod that run the same containers with the same configuration.
type version struct{ hash, configHashes string }

func (d *decider) versionOf(revision string) version {
	_, values, _ := strings.Cut(revision, configHashSeparator)
	return version{d.hash(d.Revisions.Of(revision)), values}
}

// isNewest reports whether a revision is equivalent to the one that a pod should get.
func (d *decider) isNewest(m *PodState, revision string) bool {
	target := d.targetRevision(m)
	return revision == target || d.Revisions.Of(revision) != nil && d.versionOf(revision) == d.versionOf(target)
}

// verifiedVersions returns the versions that some pod was last available with, each with and without its configuration
// hashes. The pod checkpoints store that, so it survives a reboot.
func (d *decider) verifiedVersions() map[version]bool {
	if d.verified != nil {
		return d.verified
	}
	d.verified = map[version]bool{}
	for i := range d.Pods {
		if m := &d.Pods[i]; m.Injection != nil && d.Revisions.Of(m.Injection.LastReadyRevision) != nil &&
			(d.postGateOpen(m) || !d.isNewest(m, m.Injection.LastReadyRevision)) {
			v := d.versionOf(m.Injection.LastReadyRevision)
			d.verified[v], d.verified[version{hash: v.hash}] = true, true
		}
	}
	return d.verified
}

func (d *decider) isVerified(revision string) bool {
	return d.verifiedVersions()[d.versionOf(revision)]
}

// isUpdated reports whether a pod has the latest revision or is being updated to it.
func (d *decider) isUpdated(m *PodState, inj pod.Injection) bool {
	return d.isNewest(m, inj.Revision) && d.slotsConsistent(inj) && len(inj.ImmutableChanges) == 0
}

func (d *decider) addPodUpdate(key types.NamespacedName, to *pod.Injection, events ...plan.Event) {
	d.out.PodUpdates = append(d.out.PodUpdates, PodUpdate{Key: key, To: to, Events: events})
	d.hasUpdate[key] = true
}

// syncPod advances a pod's update in progress and returns its rollout state. counts is false if the pod takes no part
// in the rollout.
func (d *decider) syncPod(m *PodState) (out RolloutPod, counts bool) {
	key := pod.KeyOf(m.Pod)
	matches := !d.Deleted && !m.Terminated && Matches(d.latest.Set, m.Pod, d.Namespaces)
	if m.Injection == nil {
		if !matches {
			return RolloutPod{}, false
		}
		return d.syncUninjected(m, key)
	}
	if m.Terminated {
		return RolloutPod{}, false
	}
	current := d.Revisions.Of(m.Injection.Revision)
	if current == nil {
		d.out.PodStatuses = append(d.out.PodStatuses, PodUpdateStatus{
			Key: key, State: StateNotUpgradable,
			Error: "its revision " + m.Injection.Revision + " is no longer in the history",
		})
		return RolloutPod{}, false
	}
	inj := d.advance(m, key, current, matches)
	if !matches {
		d.removeSidecars(m, key, current)
		return RolloutPod{}, false
	}
	d.addPodStatus(m, key, inj)
	return d.rolloutPod(m, key, inj), true
}

// syncUninjected handles a pod that was running before the set was created.
func (d *decider) syncUninjected(m *PodState, key types.NamespacedName) (out RolloutPod, counts bool) {
	if d.options.Existing != kruise.PodsInject || d.latest.Set.Spec.InjectionStrategy.Paused {
		d.out.PodStatuses = append(d.out.PodStatuses, PodUpdateStatus{Key: key, State: StateNotInjected})
		return RolloutPod{}, false
	}
	podStatus := PodUpdateStatus{Key: key, State: StateOld, To: d.latest.Name, Error: m.BlockReason}
	if fields := newInitContainers(nil, d.latest.Set); len(fields) > 0 {
		podStatus.State, podStatus.Error = StateNotUpgradable, strings.Join(fields, ", ")
	}
	d.out.PodStatuses = append(d.out.PodStatuses, podStatus)
	return RolloutPod{
		Key: key, Labels: m.Pod.Labels, UpdateApplied: true, Suspended: m.Suspended,
		Updatable: m.StatusCurrent && podStatus.Error == "" && d.preGateOpen(m),
		Ready:     m.Ready, ReadySince: m.Since, Phase: m.Phase, Restarts: m.Restarts, Created: m.Created,
	}, true
}

// removeSidecars removes the sidecars from a pod that the set no longer selects, if its delete policy requires that.
func (d *decider) removeSidecars(m *PodState, key types.NamespacedName, current *kruise.SidecarSet) {
	options := d.options
	if d.Deleted {
		options = kruise.ExtensionOf(current)
	}
	if options.OnDelete == kruise.DeleteRemove && !d.hasUpdate[key] && !hotUpgrading(*m.Injection) {
		message := "Removing the containers of SidecarSet " + d.Name + ", which no longer selects the pod"
		d.addPodUpdate(key, nil, plan.Event{Type: corev1.EventTypeNormal, Reason: "SidecarsRemoved", Message: message})
	}
}

// hotUpgrading reports whether a hot upgrade is in progress.
func hotUpgrading(inj pod.Injection) bool {
	for _, s := range inj.HotUpgrades {
		if s.Phase != pod.SlotStable {
			return true
		}
	}
	return false
}

// advance takes the next step of an update in progress, and returns the pod's new injection state.
func (d *decider) advance(m *PodState, key types.NamespacedName, current *kruise.SidecarSet, matches bool) pod.Injection {
	step := upgradeStep{
		podState: m, options: d.options, unmanaged: !matches, now: d.Now, injection: *m.Injection,
		requeue: &d.out.Requeue, minReadyWithPeer: d.StabilizationPeriod, nextSlotVersion: d.HotUpgradeVersion,
	}
	if hotUpgrading(*m.Injection) && !d.isVerified(m.Injection.Revision) {
		step.minReadyAfterPeerReset = d.StabilizationPeriod
	}
	if d.Deleted {
		step.options = kruise.ExtensionOf(current)
	}
	changed := step.trackConfigHashes(current) || step.run()
	d.out.UsedHotUpgradeVersion = d.out.UsedHotUpgradeVersion || step.usedSlotVersion
	if step.needsRollback {
		d.rollbackHot(&step)
		changed = true
	}
	if matches {
		changed = d.evaluate(&step) || changed
	}
	if changed {
		to := step.injection
		d.addPodUpdate(key, &to, step.events...)
	}
	return step.injection
}

// evaluate records whether the pod is ready with its revision or has missed the deadline, and which immutable fields
// block the latest revision.
func (d *decider) evaluate(h *upgradeStep) (changed bool) {
	inj := &h.injection
	if inj.LastReadyRevision != inj.Revision && !h.podState.Suspended && d.slotsConsistent(*inj) {
		changed = d.checkStabilized(h) || !h.needsRollback && d.fallBack(h)
	}
	fields := d.blockingFields(h.podState, *inj, d.latest.Set)
	if !slices.Equal(fields, inj.ImmutableChanges) {
		inj.ImmutableChanges, inj.ImmutableSince, changed = fields, d.Now, true
		if len(fields) > 0 {
			h.eventf(corev1.EventTypeWarning, ReasonNotUpgradable,
				"SidecarSet %s cannot update the running pod to its newest revision: %s cannot change",
				d.Name, strings.Join(fields, ", "))
		}
	}
	return changed
}

// checkStabilized marks the pod's revision as good once it has been ready for long enough, or as failed after the progress
// deadline.
func (d *decider) checkStabilized(h *upgradeStep) (changed bool) {
	inj := &h.injection
	ready := h.podState.StatusCurrent && h.podState.Ready && d.runsCurrentSpec(h.podState, *inj) && !hotUpgrading(*inj)
	switch {
	case ready && (inj.ReadySince.IsZero() || inj.ReadyRestarts != h.podState.Restarts):
		inj.ReadySince, inj.ReadyRestarts, changed = d.Now, h.podState.Restarts, true
	case !ready && !inj.ReadySince.IsZero():
		inj.ReadySince, changed = pod.Timestamp{}, true
	}
	if ready && h.wasReadyFor(inj.ReadySince, max(h.options.MinReady, d.stabilizationPeriod(*inj))) {
		inj.LastReadyRevision, inj.Failed, inj.ReadySince = inj.Revision, false, pod.Timestamp{}
		return true
	}
	if ready || inj.Failed || hotUpgrading(*inj) || !h.elapsed(h.clampToSandboxStart(inj.Updated), h.options.Deadline) {
		return changed
	}
	d.missDeadline(h)
	return true
}

// missDeadline fails the pod's revision, and rolls it back if the set asks for that.
func (d *decider) missDeadline(h *upgradeStep) {
	inj := &h.injection
	inj.Failed = true
	h.eventf(corev1.EventTypeWarning, reasonFailed,
		"The pod did not become ready with revision %s of SidecarSet %s within the progress deadline", formatRevision(inj.Revision), d.Name)
	if h.options.OnFailure == kruise.FailRollback && inj.LastReadyRevision != "" {
		d.rollback(h)
	}
}

// stabilizationPeriod returns how long a pod must stay ready to verify its revision. A crashing container without a
// readiness probe is briefly ready, which must not let the rollout continue. AnnotationMinReady overrides this.
func (d *decider) stabilizationPeriod(inj pod.Injection) time.Duration {
	if d.latest.Set.Annotations[kruise.AnnotationMinReady] != "" {
		return 0
	}
	set := d.Revisions.Of(inj.Revision)
	unprobed := slices.ContainsFunc(longRunningNames(set), func(name string) bool {
		return kruise.FindContainer(set, name).ReadinessProbe == nil
	})
	first := len(d.verifiedVersions()) == 0 && !inj.IntoRunningPod // the first injection replaces no working sidecar
	if first || !unprobed || d.isVerified(inj.Revision) {
		return 0
	}
	return d.StabilizationPeriod
}

// runsCurrentSpec reports whether all of the set's containers were started from the current pod spec.
func (d *decider) runsCurrentSpec(m *PodState, inj pod.Injection) bool {
	for name := range d.containerNames(inj) {
		if !m.Containers[name].RunsCurrentSpec {
			return false
		}
	}
	return true
}

// containerNames returns the names that the set's long-running containers have in the pod.
func (d *decider) containerNames(inj pod.Injection) map[string]bool {
	out := map[string]bool{}
	current := d.Revisions.Of(inj.Revision)
	if current == nil {
		return out
	}
	for _, name := range longRunningNames(current) {
		if _, hot := inj.HotUpgrades[name]; !hot {
			out[name] = true
			continue
		}
		for _, slot := range kruise.SlotNames(name) {
			out[slot] = true
		}
	}
	return out
}

// rolloutPod returns the rollout state of an injected pod.
func (d *decider) rolloutPod(m *PodState, key types.NamespacedName, inj pod.Injection) RolloutPod {
	updated := d.isUpdated(m, inj)
	applied := m.StatusCurrent && d.runsCurrentSpec(m, inj) && !d.hasUpdate[key]
	ready := m.Ready && m.Phase == corev1.PodRunning && applied && !hotUpgrading(inj) &&
		(!updated || inj.LastReadyRevision == inj.Revision && d.postGateOpen(m))
	return RolloutPod{
		Key: key, Labels: m.Pod.Labels, Updated: updated, RolledBack: inj.RolledBackRevision == d.targetRevision(m),
		Suspended: m.Suspended, UpdateApplied: applied,
		Updatable: m.StatusCurrent && m.BlockReason == "" && len(inj.ImmutableChanges) == 0 && !d.hasUpdate[key] &&
			!d.mustFinishHotUpgrade(m, inj) && d.preGateOpen(m),
		Ready:      ready,
		ReadySince: m.Since, Phase: m.Phase, Restarts: m.Restarts, Created: m.Created,
	}
}

// mustFinishHotUpgrade reports whether a hot upgrade must finish before another revision starts: its new slot is
// already ready, or a slot is being reset to the empty image and is not stuck.
func (d *decider) mustFinishHotUpgrade(m *PodState, inj pod.Injection) bool {
	ready, starting := false, false
	for sidecarName, s := range inj.HotUpgrades {
		switch s.Phase {
		case pod.SlotReady:
			ready = true
		case pod.SlotResetting, pod.SlotReverting:
			names := kruise.SlotNames(sidecarName)
			awaitsConfig := s.TakeoverVersion != 0 && m.Containers[names[s.Serving]].ConfigOutdated // see ensureServing
			if c := m.Containers[names[1-s.Serving]]; c.Problem == "" && !c.UpdateBlocked && (!c.RunsCurrentSpec || !awaitsConfig) {
				return true
			}
		case pod.SlotStarting, pod.SlotFailed:
			starting = true
		case pod.SlotStable:
		}
	}
	return ready && !starting // a slot that is still starting may need a fixed revision
}

// preGateOpen reports whether the set's pre-update gate allows the pod to be updated now.
func (d *decider) preGateOpen(m *PodState) bool {
	return d.options.PreGate == nil || d.options.PreGate.Matches(labels.Set(m.Pod.Labels))
}

// postGateOpen reports whether the set's post-update gate lets an updated pod count as available.
func (d *decider) postGateOpen(m *PodState) bool {
	return d.options.PostGate == nil || d.options.PostGate.Matches(labels.Set(m.Pod.Labels))
}
