package controller

import (
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// This file gives each pod the pins that the histories of its workload and its SidecarSets call for. Like sidecars, they are
// added to the declared pod, so a pod whose update is postponed gets them too.

// pinner computes the pins of every pod, with or without sidecars. It has no state of its own.
type pinner struct {
	podView
	workloads *workloads
	sidecars  *sidecars
}

// PinsFor combines the pins of a pod's revisions.
func (p *pinner) PinsFor(desired *corev1.Pod, injections pod.Sidecars) pod.Pins {
	pins := p.workloads.actionOf(desired).Pins
	for _, name := range setNames(injections) {
		ofSet := p.sidecars.pinsOfSet(name, desired, injections)
		if ofSet.Containers != nil {
			maps.Copy(ofSet.Containers, pins.Containers)
			pins.Containers = ofSet.Containers
		}
		pins.Mounted = pins.Mounted.Or(p.withoutOwnConfigMaps(ofSet.Mounted, desired))
		pins.Outdated = slices.Concat(pins.Outdated, ofSet.Outdated)
		pins.Unproven = pins.Unproven || ofSet.Unproven
	}
	pins.Followed = p.followedTags(desired, injections)
	return pins
}

// pinsOfSet returns the pins for the containers that one SidecarSet has injected into a pod.
func (s *sidecars) pinsOfSet(name string, desired *corev1.Pod, injections pod.Sidecars) pod.Pins {
	switch {
	case s.selects(name, desired):
		return s.histories[name].Pins(&sidecarset.PodState{
			Pod: desired, Injection: new(injections[name]),
			ConfigHashes: s.latestConfigHashes(name, desired, injections), Release: s.pendingRelease(desired),
		}, s.revisions)
	case pod.FromWorkload(desired):
		return s.histories[name].RetainedPins(desired, injections[name], s.revisions)
	}
	return pod.Pins{}
}

// withoutOwnConfigMaps keeps a SidecarSet from holding back the files of a pod's own containers.
func (p *pinner) withoutOwnConfigMaps(versions pod.ConfigVersions, desired *corev1.Pod) pod.ConfigVersions {
	if versions == "" {
		return ""
	}
	byName := versions.ByName()
	for name := range p.valuesOf(desired).ConfigMaps.ByName() {
		delete(byName, name)
	}
	return pod.NewConfigVersions(byName)
}

// WithPins returns next, which is the version of a running pod for desired and injections, with its pins.
func (p *pinner) WithPins(next *corev1.Pod, instance *podmanager.Instance, desired *corev1.Pod, injections pod.Sidecars) *corev1.Pod {
	pins := p.PinsFor(desired, injections)
	outdated := pod.PinsOf(instance.Pod).Outdated
	if desired != instance.Desired && pod.FromWorkload(desired) && apps.RevisionOf(desired) != apps.RevisionOf(instance.Desired) {
		outdated = p.workloads.containersWithOldValues(instance, pod.WithPins(next, pins))
	}
	if instance.IsObserved() {
		outdated = slices.DeleteFunc(slices.Concat(outdated, pins.Outdated), func(id string) bool { return isReplaced(instance, id) })
		slices.Sort(outdated)
	}
	pins.Outdated = slices.Compact(outdated)
	return pod.WithPins(next, pins)
}

// isReplaced reports whether a CRI container is not, or no longer, the pod's latest of its name.
func isReplaced(i *podmanager.Instance, containerID string) bool {
	c, exists := i.Report.Observed.ByID(containerID)
	latest, _ := i.Report.Observed.Latest(c.Name)
	return !exists || latest.ID != containerID
}

// containersWithOldValues returns the IDs of the containers that an update in place to next must restart in addition, so
// that the pod equals a new one (INV-37).
func (w *workloads) containersWithOldValues(instance *podmanager.Instance, next *corev1.Pod) (ids []string) {
	if instance.AwaitsRestartRequestOf(next) {
		return nil // all containers restart
	}
	owner, _ := apps.OwnerOf(instance.Desired)
	history := w.states[owner].Rollout.History
	report := w.containerReport(instance)
	report.Pod = next
	for _, c := range ownContainers(instance.Desired, next) {
		latest, exists := report.Observed.Latest(c.Name)
		started := latest.Inputs
		if started.ConfigMaps == "" && started.SecretsHash == "" { // an earlier release may have created it
			started = history.InputsOf(apps.RevisionOf(instance.Desired), c.Name)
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
	if m.changes.take(stepPinAllSidecars) {
		for _, instance := range m.pods.Pods.Instances {
			if len(instance.Sidecars) > 0 {
				m.changes.PodChanged(m.pods.Pods.Entries[instance.Key], apps.Key{})
			}
		}
	}
	if len(m.changes.toPin) == 0 {
		return
	}
	for _, instance := range m.pods.Pods.LiveByKeys(podmanager.SortedKeys(podmanager.TakeAll(&m.changes.toPin))) {
		m.restoreSidecarSets(instance)
		next := m.pinner.WithPins(instance.Pod, instance, instance.Desired, instance.Sidecars)
		switch name := outdatedInitContainer(instance, next); {
		case instance.Terminated(), instance.Deleting:
		case m.sidecars.needsNewPodForRetry(instance):
			m.pods.Replace(instance, "its SidecarSets are tried again")
		case name != "":
			m.pods.Replace(instance, "init container "+name+" must run again with another image or other values")
		case next != instance.Pod:
			m.pods.SetPins(instance, next)
		}
	}
}

// outdatedInitContainer names an outdated init container that is running or has completed, which the worker cannot repeat.
func outdatedInitContainer(i *podmanager.Instance, next *corev1.Pod) string {
	sandbox, _ := i.Report.Observed.Newest()
	for _, id := range pod.PinsOf(next).Outdated {
		c, _ := i.Report.Observed.ByID(id)
		if c.Kind == pod.KindInit && sandbox.Ready && c.SandboxID == sandbox.ID && c.State != pod.StateCreated && c.ExitCode == 0 {
			return c.Name
		}
	}
	return ""
}
