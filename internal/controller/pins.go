package controller

import (
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/specdiff"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// This file gives each pod the pins that the histories of its workload and its SidecarSets call for. A pin makes a container start
// from a stored image and stored ConfigMap values, instead of from the current build of its tag and the current values. Like
// sidecars, pins are added to the declared pod, so a pod whose update is postponed gets them too.

// pinner computes the pins of every pod, with or without sidecars. It has no state of its own.
type pinner struct {
	podView
	workloads *workloads
	sidecars  *sidecars
}

// PinsFor combines the pins of a pod's workload with the pins of its SidecarSets. Where both have a pin, the workload's pin wins.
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
	pins.CopiedClaim = p.workloads.copiedClaim(desired)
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

// withoutOwnConfigMaps removes the ConfigMaps that a pod's own containers read from the versions that a SidecarSet pins. The
// rollback of a sidecar must not keep the application from seeing its new files.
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

// WithPins adds the pins to next, which is the new spec of a running pod for the given declared pod and sidecars.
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

// isReplaced reports whether a CRI container is gone, or is no longer the latest instance of its container.
func isReplaced(i *podmanager.Instance, containerID string) bool {
	c, exists := i.Report.Observed.ByID(containerID)
	latest, _ := i.Report.Observed.Latest(c.Name)
	return !exists || latest.ID != containerID
}

// containersWithOldValues returns the IDs of the containers that started with other ConfigMap or Secret values than they would get
// now. An update in place to next must restart these containers too, so that the pod equals a new pod (INV-37).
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
		if latest.Inputs.ConfigMaps == "" && latest.Inputs.SecretsHash == "" { // an earlier nodelet version may have created the container
			latest.Inputs = history.InputsOf(apps.RevisionOf(instance.Desired), c.Name)
		}
		if exists && latest.HasOldValues(next, report.NextInputs(c)) {
			ids = append(ids, latest.ID)
		}
	}
	return ids
}

// ownContainers returns the containers of a running pod that its manifest declares, without injected and ephemeral containers.
func ownContainers(declared, effective *corev1.Pod) (own []*corev1.Container) {
	for c := range pod.Containers(&declared.Spec) {
		if found, kind := pod.Find(&effective.Spec, c.Name); found != nil && kind != pod.KindEphemeral && pod.Injected(found) == pod.Injected(c) {
			own = append(own, found)
		}
	}
	return own
}

// updatePins computes the pins again for each pod that has changed, or whose history has changed, and passes new pins to its
// worker.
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
		switch reason := replaceReasonForPins(instance, next); {
		case instance.Terminated(), instance.Deleting:
		case m.sidecars.needsNewPodForRetry(instance):
			m.pods.Replace(instance, "its SidecarSets are tried again")
		case reason != "":
			m.pods.Replace(instance, reason)
		case next != instance.Pod:
			m.pods.SetPins(instance, next)
		}
	}
}

// replaceReasonForPins returns why a pod must be replaced to restart the containers that the pins of next list as outdated, or "".
func replaceReasonForPins(i *podmanager.Instance, next *corev1.Pod) string {
	sandbox, _ := i.Report.Observed.Newest()
	var swapped []string
	for _, id := range pod.PinsOf(next).Outdated {
		c, _ := i.Report.Observed.ByID(id)
		startedInSandbox := sandbox.Ready && c.SandboxID == sandbox.ID && c.State != pod.StateCreated
		restartsOnRequest := i.AwaitsRestartRequestOf(next) || i.Report.Record.Restart.Replaces(c) // which must keep the emptyDirs
		switch {
		case !startedInSandbox:
		case c.Kind == pod.KindInit && c.ExitCode == 0: // a worker repeats only an init container that has failed
			return "init container " + c.Name + " must run again with another image or other values"
		case c.Kind != pod.KindInit && !restartsOnRequest:
			swapped = append(swapped, c.Name)
		}
	}
	if len(swapped) == 0 || i.IsPostponed() { // the replacement of a postponed pod could not start
		return ""
	}
	return specdiff.SwapDrift(i.Desired, swapped)
}
