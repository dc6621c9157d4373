package sim

import (
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/pod"
)

// addPods adds the initial pods.
func (r *rollouts) addPods() {
	if r == nil {
		return
	}
	for range 1 + r.rng.IntN(3) {
		r.w.chaos.add()
	}
}

// updateAvailability updates a pod's availability, and releases the rollout budget that it no longer uses.
func (r *rollouts) updateAvailability(p *rolloutPod) {
	up := r.available(p)
	if up && !p.available {
		p.availableSince, r.anyWasAvailable = r.w.now, true
	}
	p.available = up
	r.recordAvailableVersions(p)
	r.recordGoodRevisions(p)
	for name := range p.disruptedBy {
		if t := r.w.oracle.pod(p.uid); t.stop != nil || t.suspended || up && r.updateFinished(p, p.storedPod, r.setByName(name)) {
			delete(p.disruptedBy, name)
		}
	}
}

func (r *rollouts) setByName(name string) *desiredSet {
	return r.sets[slices.IndexFunc(r.sets, func(s *desiredSet) bool { return s.name == name })]
}

// available reports whether a pod is active and all its containers are ready. A hot-upgrade sidecar has two containers,
// called slots. The empty slot, which has the placeholder image, only has to run.
func (r *rollouts) available(p *rolloutPod) bool {
	t := r.w.oracle.pod(p.uid)
	if t.stop != nil || t.suspended || t.terminalPhase != "" {
		return false
	}
	ready := func(c *corev1.Container) bool {
		x := r.latestContainer(p.uid, c.Name)
		if x == nil || !x.alive || !r.sandboxReady(x) {
			return false
		}
		return c.Image == emptyImage || r.w.oracle.isReady(x)
	}
	for i := range p.storedPod.Spec.InitContainers {
		if c := &p.storedPod.Spec.InitContainers[i]; pod.IsSidecar(c) && !ready(c) {
			return false
		}
	}
	for i := range p.storedPod.Spec.Containers {
		if !ready(&p.storedPod.Spec.Containers[i]) {
			return false
		}
	}
	return true
}

func (r *rollouts) sandboxReady(c *container) bool {
	sb := r.w.node.sandbox(c.SandboxID)
	return sb != nil && sb.Ready
}

// updateFinished reports whether a SidecarSet's containers match specs, with no hot upgrade in progress.
func (r *rollouts) updateFinished(p *rolloutPod, specs *corev1.Pod, s *desiredSet) bool {
	if r.hotUpgrading(specs, s) {
		return false
	}
	for _, list := range [][]corev1.Container{specs.Spec.InitContainers, specs.Spec.Containers} {
		for i := range list {
			c := &list[i]
			if r.setOf(c.Name) != s {
				continue
			}
			if x := r.latestContainer(p.uid, c.Name); x == nil || !pod.SameHash(x.Hash, pod.ContainerHash(c)) {
				return false
			}
		}
	}
	return true
}

// appliedTo reports whether a pod spec has the SidecarSet's current images and args (in the newer slot, for hot upgrades),
// and whether it has any of its containers.
func (s *desiredSet) appliedTo(p *corev1.Pod) (newest, injected bool) {
	for c := range pod.Containers(&p.Spec) {
		injected = injected || s.injects(c.Name)
	}
	newest = !s.hasRemovedContainer(p)
	slots := slotPairs(p)
	for i := range s.containers {
		c := &s.containers[i]
		name := c.Name
		if c.hot {
			pair := slots[c.Name]
			if len(pair) != 2 {
				newest = false
				continue
			}
			name = pair[0].name
			if pair[1].version > pair[0].version {
				name = pair[1].name
			}
		}
		spec, _ := pod.Find(&p.Spec, name)
		if spec == nil {
			newest = false
			continue
		}
		newest = newest && spec.Image == c.Image && slices.Equal(spec.Args, c.Args)
	}
	return newest, injected
}

func (s *desiredSet) matches(p *corev1.Pod) bool { return !s.removed && p.Labels[s.label] == "yes" }

// checkStrategy checks that a stored update to the newest version respects the strategy: paused, type, maxUnavailable and
// partition.
func (r *rollouts) checkStrategy(p *rolloutPod, s *desiredSet, before *corev1.Pod) {
	if s == nil || !s.matches(p.storedPod) {
		return
	}
	wasNewest, wasInjected := s.appliedTo(before)
	if isNewest, isInjected := s.appliedTo(p.storedPod); !isNewest || wasNewest || !isInjected || abortsUpgrade(slotPairs(before), slotPairs(p.storedPod)) {
		return
	}
	if s.strategy.Paused && wasInjected {
		r.w.violate("SidecarSets", "%s is updated although SidecarSet %s is paused", p.uid, s.name)
	}
	if s.strategy.Type == kruise.NotUpdate {
		r.w.violate("SidecarSets", "%s is updated although SidecarSet %s has strategy NotUpdate", p.uid, s.name)
	}
	r.checkBadVersionLimit(p, s)
	if !p.available || r.w.now-p.availableSince < maxStatusAge || r.w.oracle.pod(p.uid).faultsUntil >= r.w.now-maxStatusAge || p.disruptedBy[s.name] {
		return // an unavailable pod uses no budget
	}
	if !r.updateFinished(p, before, r.setByName(s.name)) {
		return // nor does a pod that was already being updated
	}
	p.disruptedBy[s.name] = true
	isRetry := r.rolledBack(p, s) // checkUpdateAllowed checks that the retry is due
	matched, old, unavailable := 0, 0, 0
	for _, k := range r.w.agent.activeWorkers() {
		other := r.pods[k.uid]
		if other == nil || !s.matches(other.storedPod) {
			continue
		}
		newest, injected := s.appliedTo(other.storedPod)
		if !injected && s.annotations[kruise.AnnotationExistingPods] != kruise.PodsInject {
			continue
		}
		matched++
		if !newest {
			old++
		}
		// A retry in a pod that has had the version visits no further pod.
		if other.disruptedBy[s.name] || !isRetry && r.keepsShare(other, s) {
			unavailable++
		}
	}
	if allowed := s.maxUnavailable(matched); unavailable > allowed {
		r.w.violate("SidecarSets", "%s is updated by %s: %d of %d pods are unavailable, but maxUnavailable is %d", p.uid, s.name, unavailable, matched, allowed)
	}
	if keep := s.partition(matched); old < keep {
		r.w.violate("SidecarSets", "%s is updated by %s: %d of %d pods keep an old version, but the partition is %d", p.uid, s.name, old, matched, keep)
	}
}

// abortsUpgrade reports whether a step aborts a hot upgrade. After a revert, the remaining slot may have the newest
// version.
func abortsUpgrade(before, now map[string][]slotSpec) bool {
	for sidecar, old := range before {
		for i, f := range now[sidecar] {
			if f.empty && old[i].version > old[1-i].version {
				return true
			}
		}
	}
	return false
}

// lastStart returns the latest start time of a SidecarSet's containers in a pod.
func (r *rollouts) lastStart(p *rolloutPod, s *desiredSet) (at simTime) {
	for _, run := range r.w.oracle.pod(p.uid).runs {
		if r.setOf(run.c.Name) == s {
			at = max(at, run.startedAt)
		}
	}
	return at
}

// quietPeriod is longer than the default progress deadline, so a rollout that changes nothing for this long is over.
const quietPeriod = 11 * time.Minute

// awaitQuiet runs until no sidecar has changed for quietPeriod. Each pod may miss its deadline twice: in the update and in the rollback.
func (r *rollouts) awaitQuiet() {
	if r == nil {
		return
	}
	deadline := r.w.now + 2*quietPeriod*time.Duration(len(r.podNames()))
	for r.w.now < r.sidecarChangedAt+quietPeriod {
		if r.w.now > deadline {
			r.w.violate("SidecarSets", "the sidecars still change long after the last fault")
		}
		r.w.run(r.sidecarChangedAt + quietPeriod)
	}
}

// checkConverged checks that every pod has the desired sidecars, unless its update is legitimately blocked.
func (r *rollouts) checkConverged() {
	if r == nil {
		return
	}
	for _, key := range sortedByKey(r.w.user.desired) {
		k := r.w.agent.activeWorker(key)
		if k == nil {
			continue
		}
		p, t := r.pods[k.uid], r.w.oracle.pod(k.uid)
		if k.rec().Phase != pod.PhaseSyncing || t.hasExternalContainers || p.stateUnknown() || r.initializing(k) {
			continue
		}
		for _, s := range r.sets {
			if !r.blockedByOtherSet(k, s) && !r.sidecarCompleted(k, s) {
				r.checkPodConverged(k, p, s)
			}
		}
	}
}

// blockedByOtherSet reports whether another SidecarSet's broken container blocks this one. A native sidecar blocks the whole pod,
// and any container blocks serial in-place updates.
func (r *rollouts) blockedByOtherSet(k *worker, s *desiredSet) bool {
	blocks := func(c corev1.Container) bool { return r.setOf(c.Name) != s && r.isBrokenSidecar(&c) }
	return slices.ContainsFunc(k.pod().Spec.InitContainers, blocks) || pod.UpdatesSerially(k.pod()) && slices.ContainsFunc(k.pod().Spec.Containers, blocks)
}

// initializing reports whether a pod has no ready sandbox or cannot finish initialization.
func (r *rollouts) initializing(k *worker) bool {
	sb := r.w.node.readySandbox(k.uid)
	return sb == nil || r.w.stillInitializing(k, sb)
}

func (r *rollouts) checkPodConverged(k *worker, p *rolloutPod, s *desiredSet) {
	newest, injected := s.appliedTo(p.storedPod)
	selected := s.matches(r.w.user.desired[pod.KeyOf(k.pod())].pod)
	expectUpdate := r.manifestsFixed && selected && !r.budgetExhausted(p, s)
	if !injected {
		if expectUpdate && s.annotations[kruise.AnnotationExistingPods] == kruise.PodsInject && !isGuaranteed(p.storedPod) {
			r.w.violate("SidecarSets", "%s matches SidecarSet %s but was not injected", k.uid, s.name)
		}
		return
	}
	for _, sidecar := range sortedKeys(slotPairs(p.storedPod)) {
		if s.injects(sidecar) {
			r.checkServing(k, p, s, sidecar)
		}
	}
	if !r.manifestsFixed || !selected || r.rolledBack(p, s) {
		return
	}
	switch current := p.history(s.name).current; {
	case current != nil && s.changesImmutableFields(current):
		r.checkFinalStatus(p, s, sidecarset.StateNotUpgradable)
	case !newest && expectUpdate:
		r.w.violate("SidecarSets", "%s was not updated to the newest version of SidecarSet %s: %s", k.uid, s.name, describePod(p.storedPod))
	case newest && p.available && r.w.now-p.availableSince > availabilityRecordedAfter:
		if !r.updateFinished(p, p.storedPod, s) {
			r.w.violate("SidecarSets", "%s does not run the newest version of SidecarSet %s", k.uid, s.name)
		}
		r.checkFinalStatus(p, s, sidecarset.StateUpdated)
	}
}

// isGuaranteed reports whether every container of a pod has limits. A sidecar without any would change the QoS class of
// such a pod, which is refused while it runs.
func isGuaranteed(p *corev1.Pod) bool {
	unlimited := func(c corev1.Container) bool { return len(c.Resources.Limits) == 0 }
	return !slices.ContainsFunc(slices.Concat(p.Spec.InitContainers, p.Spec.Containers), unlimited)
}

// blocksReplacement reports whether a new pod would get a sidecar whose image cannot be pulled. A running pod then keeps its
// old version (INV-38).
func (r *rollouts) blocksReplacement(p *corev1.Pod) bool {
	unpullable := func(c desiredSidecar) bool { return strings.HasPrefix(c.Image, "bad") }
	blocks := func(s *desiredSet) bool { return s.matches(p) && slices.ContainsFunc(s.containers, unpullable) }
	return r != nil && slices.ContainsFunc(r.sets, blocks)
}

// checkServing checks that one slot is serving and the other is empty.
func (r *rollouts) checkServing(k *worker, p *rolloutPod, s *desiredSet, sidecar string) {
	pair := slotPairs(p.storedPod)[sidecar]
	if pair[0].empty == pair[1].empty {
		holds := s.matches(p.storedPod) && s.annotations[kruise.AnnotationOnFailure] == kruise.FailHold
		// Waiting for an image fails nothing, whatever the policy.
		awaitsImage := s.matches(p.storedPod) && slices.ContainsFunc(p.storedPod.Spec.Containers, func(c corev1.Container) bool {
			return s.injects(c.Name) && strings.HasPrefix(c.Image, "bad")
		})
		if (holds || awaitsImage) && r.hotUpgradeCannotSucceed(p, s) {
			return // until the next version, which the caller checks
		}
		r.w.violate("SidecarSets", "%s: a hot upgrade of %s does not complete: %+v", k.uid, sidecar, pair)
	}
	f := pair[0]
	if f.empty {
		f = pair[1]
	}
	c := r.latestContainer(k.uid, f.name)
	if !p.mayLackServingSlot[sidecar] && c != nil && c.alive && !isBrokenImage(c.Image) && c.slot != nil && !c.slot.serving && r.w.now-c.run.startedAt > time.Minute {
		r.w.violate("SidecarSets", "%s: no slot of %s is serving: %s started with versions %d/%d", k.uid, sidecar, c.ID, c.slot.version, c.slot.altVersion)
	}
}

// hotUpgradeCannotSucceed reports whether one of the SidecarSet's new slots is broken, or waits for the serial update of a
// broken container. All its slots switch together.
func (r *rollouts) hotUpgradeCannotSucceed(p *rolloutPod, s *desiredSet) bool {
	return slices.ContainsFunc(p.storedPod.Spec.Containers, func(c corev1.Container) bool {
		awaited := isStandby(p.storedPod, c.Name) || pod.UpdatesSerially(p.storedPod)
		return awaited && s.injects(c.Name) && isBrokenImage(c.Image)
	})
}

// sidecarCompleted reports whether one of the SidecarSet's containers has exited and will not restart, so it cannot be upgraded.
func (r *rollouts) sidecarCompleted(k *worker, s *desiredSet) bool {
	return slices.ContainsFunc(k.pod().Spec.Containers, func(c corev1.Container) bool {
		record := k.rec().Containers[c.Name]
		return r.setOf(c.Name) == s && record.Running == "" && record.Exit != nil && record.Replacing != record.Exit.ContainerID &&
			!pod.ShouldRestart(&k.pod().Spec, &c, record.Exit.ExitCode)
	})
}

// budgetExhausted reports whether other pods have used up maxUnavailable.
func (r *rollouts) budgetExhausted(p *rolloutPod, s *desiredSet) bool {
	matched, unavailable := 0, 0
	for _, k := range r.w.agent.activeWorkers() {
		if r.pods[k.uid] == nil || !s.matches(r.pods[k.uid].storedPod) {
			continue
		}
		matched++
		if other := r.pods[k.uid]; other != p && (!other.available || r.w.now-other.availableSince < maxStatusAge || r.rolledBack(other, s)) {
			unavailable++
		}
	}
	return unavailable >= s.maxUnavailable(matched)
}

// isBrokenSidecar reports whether an injected container's image can never be pulled or become ready. Whether the pod should
// have that version is checked separately.
func (r *rollouts) isBrokenSidecar(c *corev1.Container) bool {
	return r != nil && r.setOf(c.Name) != nil && isBrokenImage(c.Image)
}

// blockedByBrokenSidecar reports whether a broken injected container blocks the pod's initialization or its serial in-place updates.
func (r *rollouts) blockedByBrokenSidecar(k *worker) bool {
	for i := range k.pod().Spec.InitContainers {
		if r.isBrokenSidecar(&k.pod().Spec.InitContainers[i]) {
			return true
		}
	}
	return pod.UpdatesSerially(k.pod()) && slices.ContainsFunc(k.pod().Spec.Containers, func(c corev1.Container) bool { return r.isBrokenSidecar(&c) })
}
