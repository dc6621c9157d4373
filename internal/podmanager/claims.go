package podmanager

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// ObjectsChanged reports that objects changed without a delivery, for example that a claim was bound.
type ObjectsChanged struct{ Changed []objects.Ref }

func (e ObjectsChanged) apply(m *Manager) { m.retryUsers(e.Changed) }

// ClaimUsers describes which pods refer to standalone claims.
type ClaimUsers struct {
	// Pods holds the sorted names of the pods of each claim, including waiting, stopped and terminating ones.
	Pods map[types.NamespacedName][]string
	// Complete is false while pods may be running whose volumes are unknown.
	Complete bool
}

// InUse reports whether a pod may be using a claim.
func (u ClaimUsers) InUse(key types.NamespacedName) bool { return !u.Complete || len(u.Pods[key]) > 0 }

// ClaimUsers returns the pods that refer to each standalone claim.
func (m *Manager) ClaimUsers() ClaimUsers {
	out := ClaimUsers{Pods: map[types.NamespacedName][]string{}, Complete: m.listed && len(m.orphans) == 0}
	add := func(p *corev1.Pod) {
		if p == nil || pod.FromCluster(p) {
			return
		}
		for i := range p.Spec.Volumes {
			if c := p.Spec.Volumes[i].PersistentVolumeClaim; c != nil {
				key := types.NamespacedName{Namespace: p.Namespace, Name: c.ClaimName}
				out.Pods[key] = append(out.Pods[key], p.Name)
			}
		}
	}
	for _, e := range m.entries {
		add(e.desired)
	}
	for _, c := range m.instances {
		add(c.pod)
		if reconstructed(c.pod) && !c.down() {
			out.Complete = false
		}
	}
	for key, names := range out.Pods {
		slices.Sort(names)
		out.Pods[key] = slices.Compact(names)
	}
	return out
}

// reconstructed reports whether a pod was rebuilt from runtime labels, which omit volumes. All others have defaults.
func reconstructed(p *corev1.Pod) bool { return p.Spec.DNSPolicy == "" }
