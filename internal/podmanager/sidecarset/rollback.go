package sidecarset

import (
	"cmp"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// rollback returns the pod to the last revision with which it was ready.
func (d *decider) rollback(h *upgradeStep) {
	good := d.Revisions.Of(h.injection.LastReadyRevision)
	if good == nil || d.hash(good) == d.hash(d.Revisions.Of(h.injection.Revision)) { // earlier ConfigMap and Secret data is not stored
		return
	}
	failed := h.injection.Revision
	h.injection = d.upgradeInjection(h.podState, h.injection, h.injection.LastReadyRevision)
	d.markRolledBack(h, failed)
	h.eventf(corev1.EventTypeWarning, "SidecarRolledBack", "Rolling the pod back to revision %s of SidecarSet %s",
		WithoutConfigHashes(h.injection.LastReadyRevision), d.Name)
}

// fallBack repairs a pod that was created with the newest revision before that failed. It has no revision of its own to
// return to, so it gets the one that new pods get now.
func (d *decider) fallBack(h *upgradeStep) (changed bool) {
	m, to, failed := h.podState, d.latest.Fallback, h.injection.Revision
	unavailable := m.StatusCurrent && !m.Ready && h.injection.LastReadyRevision == "" && h.injection.RolledBackRevision == "" &&
		!hotUpgrading(*m.Injection)
	if !unavailable || d.Revisions[to] == nil || failed != d.targetRevision(m) || d.latest.Set.Spec.UpdateStrategy.Type == kruise.NotUpdate ||
		len(d.blockingFields(m, h.injection, d.Revisions[to])) > 0 {
		return false
	}
	h.injection = d.upgradeInjection(m, h.injection, to)
	d.markRolledBack(h, failed)
	h.eventf(corev1.EventTypeWarning, "SidecarRolledBack", "Revision %s of SidecarSet %s has failed; the pod gets revision %s",
		formatRevision(failed), d.Name, to)
	return true
}

// rollbackHot returns the pod to the revision of its serving hot-upgrade containers (slots) after a failed upgrade. If
// one sidecar took over and others did not, that sidecar is rolled back by another hot upgrade.
func (d *decider) rollbackHot(h *upgradeStep) {
	inj := &h.injection
	failed, to := inj.Revision, d.servingRevision(*inj)
	if failed == to {
		d.abandonRollback(h)
		return
	}
	switch {
	case failed != inj.LastReadyRevision, failed == d.targetRevision(h.podState) && h.usedSlotVersion:
		d.markRolledBack(h, failed)
	case inj.RolledBackRevision == to:
		inj.RolledBackRevision = ""
	}
	immutable, since := inj.ImmutableChanges, inj.ImmutableSince
	*inj = d.upgradeInjection(h.podState, *inj, to)
	inj.Failed, inj.ImmutableChanges, inj.ImmutableSince = failed == inj.LastReadyRevision || !d.slotsConsistent(*inj), immutable, since
}

// failure returns the failure state of the latest revision. It persists after the failed pods are deleted, and is
// cleared when their configuration changes.
func (d *decider) failure() Failure {
	out := d.latest.Failure
	out.FailedConfigs = slices.DeleteFunc(slices.Clone(out.FailedConfigs), d.configChanged)
	if len(out.FailedConfigs) == 0 && len(d.latest.FailedConfigs) > 0 {
		out.Fallback = ""
	}
	for i := range d.Pods {
		m := &d.Pods[i]
		if target := d.targetRevision(m); m.Injection != nil && m.Injection.LastReadyRevision != target && d.failed(m, target) {
			out.Fallback = cmp.Or(out.Fallback, WithoutConfigHashes(m.Injection.LastReadyRevision))
			if target != d.latest.Name && !slices.Contains(out.FailedConfigs, target) {
				out.FailedConfigs = append(out.FailedConfigs, target)
			}
		}
	}
	out.FailedConfigs = slices.DeleteFunc(out.FailedConfigs, d.isVerified)
	if out.Fallback != "" && d.isVerified(d.latest.Name) {
		out.Fallback = ""
	}
	return out
}

// configChanged reports whether the set has pods, and none of them would get the given revision now.
func (d *decider) configChanged(revision string) bool {
	return slices.ContainsFunc(d.Pods, func(m PodState) bool { return m.Injection != nil }) &&
		!slices.ContainsFunc(d.Pods, func(m PodState) bool { return d.targetRevision(&m) == revision })
}

// failed reports whether a revision has missed its deadline in a pod or, as for workloads, keeps crashing there.
func (d *decider) failed(m *PodState, revision string) bool {
	inj := m.Injection
	if inj.Revision != revision {
		return inj.RolledBackRevision == revision
	}
	return inj.Failed || inj.RolledBackRevision == revision || slices.ContainsFunc(longRunningNames(d.latest.Set), func(name string) bool {
		if s, hot := inj.HotUpgrades[name]; hot {
			return s.Phase == pod.SlotFailed
		}
		return m.StatusCurrent && m.Containers[name].RunsCurrentSpec && m.Containers[name].CrashLoops
	})
}

// markRolledBack records that a pod did not become ready with a revision. An entry for the latest revision is not overwritten
// until the set changes, because a retry would fail again.
func (d *decider) markRolledBack(h *upgradeStep, revision string) {
	if h.injection.RolledBackRevision != d.targetRevision(h.podState) {
		h.injection.RolledBackRevision = revision
	}
}

// servingRevision returns the revision of a pod's serving slots: the last good one, unless a newer one has taken over
// since.
func (d *decider) servingRevision(inj pod.Injection) string {
	names := []string{inj.LastReadyRevision, inj.Base}
	for _, sidecarName := range slices.Sorted(maps.Keys(inj.HotUpgrades)) {
		s := inj.HotUpgrades[sidecarName]
		names = append(names, s.Slot[s.Serving].Revision)
	}
	for _, name := range names {
		if d.slotsMatch(inj.HotUpgrades, name, func(s pod.Slots) int { return s.Serving }) {
			return name
		}
	}
	return cmp.Or(inj.LastReadyRevision, inj.Base)
}

// slotsMatch reports whether the selected slot of every hot-upgrade container matches a revision.
func (d *decider) slotsMatch(hot map[string]pod.Slots, revision string, which func(pod.Slots) int) bool {
	set := d.Revisions.Of(revision)
	if set == nil {
		return false
	}
	for sidecarName, s := range hot {
		if kruise.FindContainer(set, sidecarName) != nil && !d.Revisions.keepsContainer(sidecarName, s.Slot[which(s)].Revision, revision) {
			return false
		}
	}
	return true
}

// slotsConsistent reports whether all sidecars of a pod run its revision or are being updated to it. That is false after
// abandonRollback.
func (d *decider) slotsConsistent(inj pod.Injection) bool {
	return d.slotsMatch(inj.HotUpgrades, inj.Revision, func(s pod.Slots) int { return s.Working })
}

// abandonRollback keeps the serving slots after the rollback has failed too, although they belong to different
// revisions. The pod is not updated again until the set has a new revision.
func (d *decider) abandonRollback(h *upgradeStep) {
	d.markRolledBack(h, h.injection.Revision)
	h.injection.Failed = true
	for sidecarName, s := range h.injection.HotUpgrades {
		if s.Phase == pod.SlotFailed {
			s = emptyNewSlot(s, s.Slot[s.Serving].Revision, h.podState.restarts(sidecarName, s), h.now)
			checkSlots(sidecarName, s)
			h.injection.HotUpgrades[sidecarName] = s
		}
	}
}
