package volumes

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// WithVolumeGroups returns the pod with the groups of its mounted PersistentVolumes added to supplementalGroups.
// It applies when a container is created, so that it is no change of the spec and restarts nothing. p is not modified.
func (m *Manager) WithVolumeGroups(p *corev1.Pod) *corev1.Pod {
	out := p
	for i := range p.Spec.Volumes {
		v := &p.Spec.Volumes[i]
		name, _, isClaim := pod.ClaimOf(p, v)
		if !isClaim || isUnused(p, v) {
			continue
		}
		volume, _ := claimPlugin{m.host}.locate(p, name, false)
		group, err := volume.GroupID()
		if err != nil || group == nil { // SetUp reports the error
			continue
		}
		if out == p {
			out = p.DeepCopy()
		}
		if out.Spec.SecurityContext == nil {
			out.Spec.SecurityContext = &corev1.PodSecurityContext{}
		}
		if sc := out.Spec.SecurityContext; !slices.Contains(sc.SupplementalGroups, *group) {
			sc.SupplementalGroups = append(sc.SupplementalGroups, *group)
		}
	}
	return out
}
