package podmanager

import (
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
	"nodelet.dev/nodelet/internal/podmanager/workload"
)

// This file gives each pod the pins that the histories of its workload and its SidecarSets call for. Like sidecars, they are
// added to the declared pod, so a pod whose update is postponed gets them too.

// pinsFor combines the pins of a pod's revisions.
func (s *sidecars) pinsFor(desired *corev1.Pod, injections pod.Sidecars) (pins pod.Pins) {
	if owner, _ := apps.OwnerOf(desired); pod.FromWorkload(desired) {
		rollout := s.workloads.states[owner].Rollout
		pins = rollout.Pins(desired)
	}
	for _, name := range setNames(injections) {
		var ofSet pod.Pins
		if s.selects(name, desired) {
			ofSet = s.histories[name].Pins(&sidecarset.PodState{
				Pod: desired, Injection: new(injections[name]),
				ConfigHashes: s.latestConfigHashes(name, desired, injections), Release: s.pendingRelease(desired),
			}, s.revisions)
		} else if pod.FromWorkload(desired) {
			ofSet = s.histories[name].RetainedPins(desired, injections[name], s.revisions)
		}
		if ofSet.Containers != nil {
			maps.Copy(ofSet.Containers, pins.Containers)
			pins.Containers = ofSet.Containers
		}
		pins.Mounted = pins.Mounted.Or(s.withoutOwnConfigMaps(ofSet.Mounted, desired))
		pins.Outdated = slices.Concat(pins.Outdated, ofSet.Outdated)
		pins.Unproven = pins.Unproven || ofSet.Unproven
	}
	pins.Followed = s.followedTags(desired, injections)
	return pins
}

// withoutOwnConfigMaps keeps a SidecarSet from holding back the files of a pod's own containers.
func (s *sidecars) withoutOwnConfigMaps(versions pod.ConfigVersions, desired *corev1.Pod) pod.ConfigVersions {
	if versions == "" {
		return ""
	}
	byName := versions.ByName()
	for name := range s.node.valuesOf(desired).ConfigMaps.ByName() {
		delete(byName, name)
	}
	return pod.NewConfigVersions(byName)
}

// withPins returns next, which is the version of a running pod for desired and injections, with its pins.
func (s *sidecars) withPins(next *corev1.Pod, instance *podInstance, desired *corev1.Pod, injections pod.Sidecars) *corev1.Pod {
	pins := s.pinsFor(desired, injections)
	outdated := pod.PinsOf(instance.pod).Outdated
	if desired != instance.desired && pod.FromWorkload(desired) && workload.RevisionOf(desired) != workload.RevisionOf(instance.desired) {
		outdated = s.workloads.containersWithOldValues(instance, pod.WithPins(next, pins))
	}
	if instance.isObserved() {
		outdated = slices.DeleteFunc(slices.Concat(outdated, pins.Outdated), instance.isReplaced)
		slices.Sort(outdated)
	}
	pins.Outdated = slices.Compact(outdated)
	return pod.WithPins(next, pins)
}

// isReplaced reports whether a CRI container is not, or no longer, the pod's latest of its name.
func (i *podInstance) isReplaced(containerID string) bool {
	c, exists := i.report.Observed.ByID(containerID)
	latest, _ := i.report.Observed.Latest(c.Name)
	return !exists || latest.ID != containerID
}

// containersWithOldValues returns the IDs of the containers that an update in place to next must restart in addition, so
// that the pod equals a new one (INV-37).
func (w *workloads) containersWithOldValues(instance *podInstance, next *corev1.Pod) (ids []string) {
	if instance.awaitsRestartRequestOf(next) {
		return nil // all containers restart
	}
	owner, _ := apps.OwnerOf(instance.desired)
	history := w.states[owner].Rollout.History
	report := instance.containerReport(w.node)
	report.Pod = next
	for _, c := range ownContainers(instance.desired, next) {
		latest, exists := report.Observed.Latest(c.Name)
		started := latest.Inputs
		if started.ConfigMaps == "" && started.SecretsHash == "" { // an earlier release may have created it
			started = history.InputsOf(workload.RevisionOf(instance.desired), c.Name)
		}
		assigned, watched := pod.RolloutConfigHash(next, c.Name)
		restartsOnChange := watched && !pod.SameHash(latest.Uses, assigned)
		if exists && latest.Kind != pod.KindInit && !restartsOnChange && started.ValuesDiffer(report.NextInputs(c)) {
			ids = append(ids, latest.ID)
		}
	}
	return ids
}

// ownContainers returns the containers of an effective pod that come from the declared one, except ephemeral ones.
func ownContainers(declared, effective *corev1.Pod) (own []*corev1.Container) {
	for c := range pod.Containers(&declared.Spec) {
		if found, kind := pod.Find(&effective.Spec, c.Name); found != nil && kind != pod.KindEphemeral && pod.Injected(found) == pod.Injected(c) {
			own = append(own, found)
		}
	}
	return own
}

// updatePins passes changed pins to the workers of the pods that have changed, or whose histories have.
func (m *Manager) updatePins() {
	if m.agenda.take(stepPinAllSidecars) {
		for _, instance := range m.pods.instances {
			if len(instance.sidecars) > 0 {
				m.pods.reindex(instance.key)
			}
		}
	}
	if len(m.pods.toPin) == 0 {
		return
	}
	for _, instance := range m.pods.liveByKeys(sortedKeys(takeAll(&m.pods.toPin))) {
		m.restoreSidecarSets(instance)
		next := m.sidecars.withPins(instance.pod, instance, instance.desired, instance.sidecars)
		switch name := instance.outdatedInitContainer(next); {
		case instance.terminated(), instance.deleting:
		case m.mayBeDamaged(instance):
			m.replaceForRevision(instance, "a failed revision may have left files in an emptyDir")
		case name != "":
			m.replaceForRevision(instance, "init container "+name+" must run again with another image or other values")
		case next != instance.pod:
			instance.edit(func(s *instanceState) {
				s.repinned = append(s.repinned, s.pod)
				s.pod = next
				s.resize.desired = pod.WithPins(s.resize.desired, pod.PinsOf(next))
			})
			m.emit(Save{instance.checkpoint()}, UpdateWorker{UID: next.UID, Pod: next})
		}
	}
}

// outdatedInitContainer names an outdated init container that is running or has completed, which the worker cannot repeat.
func (i *podInstance) outdatedInitContainer(next *corev1.Pod) string {
	sandbox, _ := i.report.Observed.Newest()
	for _, id := range pod.PinsOf(next).Outdated {
		c, _ := i.report.Observed.ByID(id)
		if c.Kind == pod.KindInit && sandbox.Ready && c.SandboxID == sandbox.ID && c.State != pod.StateCreated && c.ExitCode == 0 {
			return c.Name
		}
	}
	return ""
}

// mayBeDamaged applies [revision.History.MayBeDamaged] to a pod that is down although all its revisions are good. The
// emptyDirs that a bare Pod declares are meant to outlast every update, so it is never replaced for this.
func (m *Manager) mayBeDamaged(instance *podInstance) bool {
	hasEmptyDir := slices.ContainsFunc(instance.desired.Spec.Volumes, func(v corev1.Volume) bool { return v.EmptyDir != nil })
	if instance.isReady() || !instance.isReportCurrent() || instance.suspended != nil || hasEmptyDir && !instance.hasOwner() {
		return false
	}
	damaged := false
	for _, h := range m.sidecars.historiesOf(instance) {
		if h.IsOnTrial(instance.key.Name) {
			return false
		}
		for c := range pod.Containers(&instance.pod.Spec) {
			damaged = damaged || len(h.Tainted) > 0 && h.MayBeDamaged(instance.pod.UID, instance.containerReport(m.node).Describe(c.Name))
		}
	}
	return damaged && neighbours{m.workloads, m.pods.entries[instance.key].owner(), m.now}.Starting(pod.Timestamp{}) == ""
}

// replaceForRevision replaces a pod that is down, because only a new one can start from the chosen revision.
func (m *Manager) replaceForRevision(instance *podInstance, reason string) {
	if e := m.pods.entries[instance.key]; e.desired != nil {
		m.replace(e, &updatePlan{next: instance.pod, replaceReason: reason})
	}
}
