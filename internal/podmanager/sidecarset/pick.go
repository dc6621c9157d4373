package sidecarset

import (
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// selectPodsToUpdate chooses the pods to update now.
func (d *decider) selectPodsToUpdate(matched []RolloutPod) {
	u := &d.latest.Set.Spec.UpdateStrategy
	switch {
	case u.Type == kruise.NotUpdate, u.Paused, d.out.Fallback != "":
		return
	case d.PullingImages:
		d.reportPulling()
		return
	}
	podsByName := map[types.NamespacedName]*PodState{}
	for i := range d.Pods {
		podsByName[pod.KeyOf(d.Pods[i].Pod)] = &d.Pods[i]
	}
	if !slices.ContainsFunc(matched, func(m RolloutPod) bool { return !m.Updated }) {
		return // the usual case, which needs no hashes
	}
	for i := range matched {
		p, m := &matched[i], podsByName[matched[i].Key]
		p.Unverified, p.TargetVerified = m.Injection != nil && !d.isVerified(m.Injection.Revision), d.isVerified(d.targetRevision(m))
		p.Updatable = p.Updatable && !slices.Contains(d.out.FailedConfigs, d.targetRevision(m))
	}
	for _, key := range SelectPodsToUpdate(u, matched) {
		m := podsByName[key]
		if m.Injection == nil {
			inj := NewInjections([]Version{{Set: d.latest.Set, Revision: d.targetRevision(m)}}, d.Now)[d.latest.Set.Name]
			inj.IntoRunningPod = true
			message := "Adding the containers of SidecarSet " + d.Name + " to the running pod"
			d.addPodUpdate(key, &inj, plan.Event{Type: corev1.EventTypeNormal, Reason: ReasonInjected, Message: message})
			continue
		}
		inj := d.upgradeInjection(m, *m.Injection, d.targetRevision(m))
		inj.RolledBackRevision, inj.Cause = "", ""
		message := fmt.Sprintf("SidecarSet %s updates the pod from revision %s to %s",
			d.Name, formatRevision(m.Injection.Revision), formatRevision(inj.Revision))
		d.addPodUpdate(key, &inj, plan.Event{Type: corev1.EventTypeNormal, Reason: ReasonUpdate, Message: message})
	}
}

// upgradeInjection returns a pod's injection state after an update to a revision.
func (d *decider) upgradeInjection(m *PodState, inj pod.Injection, to string) pod.Injection {
	before, after := d.Revisions.Of(inj.Revision), d.Revisions.Of(to)
	inj.Retained = retainedAnnotations(inj, before, after)
	inj.LastImages = maps.Clone(inj.LastImages)
	if inj.LastImages == nil {
		inj.LastImages = map[string]string{}
	}
	recordImage := func(name string) {
		if id := m.Containers[name].ImageID; id != "" {
			inj.LastImages[name] = id
		}
	}
	for _, name := range longRunningNames(after) {
		c, old := kruise.FindContainer(after, name), kruise.FindContainer(before, name)
		if _, hot := inj.HotUpgrades[name]; !hot && old != nil && old.Image != c.Image {
			recordImage(name)
		}
	}
	slots := newSlots(after, to, inj.HotUpgrades)
	for sidecarName, s := range slots {
		names := kruise.SlotNames(sidecarName)
		working := m.Containers[names[s.Working]]
		s.SupersededVersion = supersededVersion(s, working)
		tookOver := s.Phase == pod.SlotReady && m.StatusCurrent && !m.Suspended && working.RunsCurrentSpec && working.Ready
		next := upgradeHot(sidecarName, s, d.Revisions, to, d.HotUpgradeVersion, m.restarts(sidecarName, s), tookOver, d.Now)
		if next.Phase == pod.SlotStarting && next.Slot[next.Working].Version == d.HotUpgradeVersion {
			d.out.UsedHotUpgradeVersion = true
			recordImage(names[next.Working])
		}
		slots[sidecarName] = next
	}
	inj.Revision, inj.Updated, inj.ReadySince, inj.Failed, inj.HotUpgrades = to, d.Now, pod.Timestamp{}, false, slots
	inj.ImmutableChanges, inj.ImmutableSince = nil, pod.Timestamp{}
	return inj
}
