package sim

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// availabilityRecordedAfter is how long a pod must be available before an agent has certainly recorded that. It includes the
// longest min-ready-seconds of a set.
const availabilityRecordedAfter = maxStatusAge + 20*time.Second

// versionOf identifies the version of a SidecarSet's containers in a pod.
func (r *rollouts) versionOf(p *corev1.Pod, s *desiredSet) string {
	version := s.name
	visitContainers(&p.Spec, func(c *corev1.Container, _ *string) {
		if r.setOf(c.Name) == s {
			version += " " + pod.ContainerHash(c)
		}
	})
	return version
}

// recordAvailableVersions records the SidecarSets whose current version has been available in a pod.
func (r *rollouts) recordAvailableVersions(p *rolloutPod) {
	if !p.available || r.w.now-max(p.availableSince, r.w.oracle.pod(p.uid).faultsUntil) < availabilityRecordedAfter {
		return
	}
	for _, s := range r.sets {
		if delivered := r.delivered[s.name]; !p.wasAvailable[s.name] && delivered != nil && delivered.matches(p.storedPod) &&
			r.w.now-r.lastStart(p, s) >= availabilityRecordedAfter && r.updateFinished(p, p.storedPod, s) {
			p.wasAvailable[s.name] = true
		}
	}
}

// neverAvailable reports whether no pod can become ready with this version of the set.
func (s *desiredSet) neverAvailable() bool {
	return slices.ContainsFunc(s.containers, func(c desiredSidecar) bool { return neverReady(c.Image) && c.ReadinessProbe != nil })
}

// checkBadVersionLimit checks INV-32 when a pod is updated to a SidecarSet's newest version. Unlike checkStrategy, it also
// applies to pods that are currently unready, such as after a reboot.
func (r *rollouts) checkBadVersionLimit(p *rolloutPod, s *desiredSet) {
	if !p.wasAvailable[s.name] || !s.neverAvailable() {
		return
	}
	matched, replaced := 0, 0
	for _, k := range r.w.agent.activeWorkers() {
		other, t := r.pods[k.uid], r.w.oracle.pod(k.uid)
		if other == nil || !s.matches(other.storedPod) {
			continue
		}
		matched++
		if newest, _ := s.appliedTo(other.storedPod); newest && t.stop == nil && t.terminalPhase == "" && !other.stateUnknown() {
			replaced++
		}
	}
	if allowed := s.maxUnavailable(matched); replaced > allowed {
		r.w.violate("INV-32", "%s loses a working version of %s: %d of %d pods have one that was never available, but the limit is %d",
			p.uid, s.name, replaced, matched, allowed)
	}
}
