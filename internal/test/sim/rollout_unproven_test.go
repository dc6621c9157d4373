package sim

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
)

// provenAfter is how long a pod must be available before an agent has certainly recorded that. It includes the
// longest min-ready-seconds of a set.
const provenAfter = stale + 20*time.Second

// versionOf identifies the containers that a pod has of a set.
func (r *rollouts) versionOf(p *corev1.Pod, s *wish) string {
	version := s.name
	visit(&p.Spec, func(c *corev1.Container, _ *string) {
		if r.setOf(c.Name) == s {
			version += " " + pod.ContainerHash(c)
		}
	})
	return version
}

// recordProven records the sets whose current version has worked in a pod.
func (r *rollouts) recordProven(p *rolled) {
	if !p.up || r.w.now-max(p.since, r.w.truth.of(p.uid).trouble) < provenAfter {
		return
	}
	for _, s := range r.wishes {
		if known := r.delivered[s.name]; !p.proven[s.name] && known != nil && known.matches(p.specs) &&
			r.w.now-r.newestOf(p, s) >= provenAfter && r.atRest(p, p.specs, s) {
			p.proven[s.name] = true
		}
	}
}

// neverAvailable reports whether no pod can become ready with this version of the set.
func (s *wish) neverAvailable() bool {
	return slices.ContainsFunc(s.containers, func(c wished) bool { return hopeless(c.Image) && c.ReadinessProbe != nil })
}

// checkUnproven checks INV-32 when a pod is moved to the newest version of a set. Unlike the budget in stepped, it
// also applies to pods that are unready at that moment, such as after a reboot.
func (r *rollouts) checkUnproven(p *rolled, s *wish) {
	if !p.proven[s.name] || !s.neverAvailable() {
		return
	}
	matched, replaced := 0, 0
	for _, k := range r.w.agent.currents() {
		other, t := r.pods[k.uid], r.w.truth.of(k.uid)
		if other == nil || !s.matches(other.specs) {
			continue
		}
		matched++
		if newest, _ := s.has(other.specs); newest && t.stop == nil && t.shown == "" && !other.strange() {
			replaced++
		}
	}
	if allowed := sidecarset.MaxUnavailable(s.strategy.MaxUnavailable, matched); replaced > allowed {
		r.w.violate("INV-32", "%s loses a working version of %s: %d of %d pods have one that was never available, and %d may",
			p.uid, s.name, replaced, matched, allowed)
	}
}
