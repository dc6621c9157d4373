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

// This file gives each pod the directives that the release states of its workload and its SidecarSets call for. A pin makes a container
// start from a stored image and stored ConfigMap values, instead of from the current build of its tag and the current values. Like
// sidecars, directives are added to the declared pod, so a pod whose update is postponed gets them too.

// director computes the directives of every pod, with or without sidecars. It has no state of its own.
type director struct {
	podView
	workloads *workloads
	sidecars  *sidecars
}

// DirectivesFor combines the directives of a pod's workload with the directives of its SidecarSets. Where both have a pin, the workload's
// pin wins.
func (p *director) DirectivesFor(desired *corev1.Pod, injections pod.Sidecars) pod.Directives {
	directives := p.workloads.actionOf(desired).Directives
	for _, name := range setNames(injections) {
		ofSet := p.sidecars.directivesOfSet(name, desired, injections)
		if ofSet.Containers != nil {
			maps.Copy(ofSet.Containers, directives.Containers)
			directives.Containers = ofSet.Containers
		}
		directives.Mounted = directives.Mounted.Or(p.withoutOwnConfigMaps(ofSet.Mounted, desired))
		directives.Outdated = slices.Concat(directives.Outdated, ofSet.Outdated)
		directives.Checks = slices.Concat(directives.Checks, ofSet.Checks)
		directives.Unproven = directives.Unproven || ofSet.Unproven
	}
	directives.CopiedClaim = p.workloads.copiedClaim(desired)
	directives.Followed = p.followedTags(desired, injections)
	return directives
}

// directivesOfSet returns the directives for the containers that one SidecarSet has injected into a pod.
func (s *sidecars) directivesOfSet(name string, desired *corev1.Pod, injections pod.Sidecars) pod.Directives {
	switch {
	case s.selects(name, desired):
		return s.histories[name].Directives(&sidecarset.PodState{
			Pod: desired, Injection: new(injections[name]),
			ConfigHashes: s.latestConfigHashes(name, desired, injections), Release: s.pendingRelease(desired),
		}, s.revisions)
	case pod.FromWorkload(desired):
		return s.histories[name].RetainedDirectives(desired, injections[name], s.revisions)
	}
	return pod.Directives{}
}

// withoutOwnConfigMaps removes the ConfigMaps that a pod's own containers read from the versions that a SidecarSet pins. The
// rollback of a sidecar must not keep the application from seeing its new files.
func (p *director) withoutOwnConfigMaps(versions pod.ConfigVersions, desired *corev1.Pod) pod.ConfigVersions {
	if versions == "" {
		return ""
	}
	byName := versions.ByName()
	for name := range p.valuesOf(desired).ConfigMaps.ByName() {
		delete(byName, name)
	}
	return pod.NewConfigVersions(byName)
}

// WithDirectives adds the directives to next, which is the new spec of a running pod for the given declared pod and sidecars.
func (p *director) WithDirectives(
	next *corev1.Pod, instance *podmanager.Instance, desired *corev1.Pod, injections pod.Sidecars,
) *corev1.Pod {
	directives := p.DirectivesFor(desired, injections)
	outdated := pod.DirectivesOf(instance.Pod).Outdated
	if desired != instance.Desired && pod.FromWorkload(desired) && apps.RevisionOf(desired) != apps.RevisionOf(instance.Desired) {
		outdated = p.workloads.containersWithOldValues(instance, pod.WithDirectives(next, directives))
	}
	if instance.IsObserved() {
		outdated = slices.DeleteFunc(slices.Concat(outdated, directives.Outdated), func(id string) bool { return isReplaced(instance, id) })
		slices.Sort(outdated)
	}
	directives.Outdated = slices.Compact(outdated)
	for i, request := range directives.Checks {
		directives.Checks[i] = p.withFirstStartInOtherPod(instance, request)
	}
	return pod.WithDirectives(next, directives)
}

// withFirstStartInOtherPod fills in [pod.CheckRequest.Since]. A server and its workers often share an image and a claim, and whichever
// starts first migrates the data.
func (p *director) withFirstStartInOtherPod(instance *podmanager.Instance, request pod.CheckRequest) pod.CheckRequest {
	image := instance.Report.Record.Container(request.Container).Baseline.Image
	for _, other := range p.pods.Instances {
		if other == instance || image == "" || !pod.ShareDurableVolume(instance.Pod, other.Pod) {
			continue
		}
		for _, c := range other.Report.Record.Containers {
			if b := c.Baseline; b.Image == image && !b.Since.Before(request.RetriedAt) && pod.Earliest(request.Since, b.Since) != request.Since {
				request.Since, request.Listing = b.Since, b.Listing
			}
		}
	}
	return request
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
	releaseState := w.states[owner].Rollout.ReleaseState
	report := w.containerReport(instance)
	report.Pod = next
	for _, c := range ownContainers(instance.Desired, next) {
		latest, exists := report.Observed.Latest(c.Name)
		if latest.Inputs.ConfigMaps == "" && latest.Inputs.SecretsHash == "" { // an earlier nodelet version may have created the container
			latest.Inputs = releaseState.InputsOf(apps.RevisionOf(instance.Desired), c.Name)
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

// updateDirectives computes the directives again for each pod that has changed, or whose release state has changed, and passes new
// directives to its worker.
func (m *Manager) updateDirectives() {
	if m.changes.take(stepDirectAllSidecars) {
		for _, instance := range m.pods.Pods.Instances {
			if len(instance.Sidecars) > 0 {
				m.changes.PodChanged(m.pods.Pods.Entries[instance.Key], apps.Key{})
			}
		}
	}
	if len(m.changes.toDirect) == 0 {
		return
	}
	for _, instance := range m.pods.Pods.LiveByKeys(podmanager.SortedKeys(podmanager.TakeAll(&m.changes.toDirect))) {
		m.restoreSidecarSets(instance)
		next := m.director.WithDirectives(instance.Pod, instance, instance.Desired, instance.Sidecars)
		switch reason := replaceReasonForDirectives(instance, next); {
		case instance.Terminated(), instance.Deleting:
		case m.sidecars.needsNewPodForRetry(instance):
			m.pods.Replace(instance, "its SidecarSets are tried again")
		case reason != "":
			m.pods.Replace(instance, reason)
		case next != instance.Pod:
			m.pods.SetDirectives(instance, next)
		}
	}
}

// replaceReasonForDirectives returns why a pod must be replaced to restart the containers that next lists as outdated, or "".
func replaceReasonForDirectives(i *podmanager.Instance, next *corev1.Pod) string {
	sandbox, _ := i.Report.Observed.Newest()
	var swapped []string
	for _, id := range pod.DirectivesOf(next).Outdated {
		c, _ := i.Report.Observed.ByID(id)
		startedInSandbox := sandbox.Ready && c.SandboxID == sandbox.ID && c.State != pod.StateCreated
		restartsOnRequest := i.AwaitsRestartRequestOf(next) || i.Report.Record.Restart.Replaces(c) // which must keep the emptyDirs
		switch {
		case !startedInSandbox:
		case i.Report.Record.Restart != nil && i.Report.Record.Restart.OldSandbox == sandbox.ID: // all containers start in a new sandbox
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
