package podmanager

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// WorkloadReferences returns the workloads that use each ConfigMap and Secret: in a pod, or in the revision that a
// rollback would restore.
func (m *Manager) WorkloadReferences() map[objects.Ref][]apps.Key {
	out := map[objects.Ref][]apps.Key{}
	add := func(owner apps.Key, spec *corev1.PodSpec) {
		configMaps, secrets, _ := apis.References(&corev1.Pod{Spec: *spec})
		for kind, names := range map[objects.Kind]map[string]bool{objects.ConfigMap: configMaps, objects.Secret: secrets} {
			for name := range names {
				ref := objects.Ref{Kind: kind, NamespacedName: types.NamespacedName{Namespace: owner.Namespace, Name: name}}
				if !slices.Contains(out[ref], owner) {
					out[ref] = append(out[ref], owner)
				}
			}
		}
	}
	for _, c := range m.instances {
		if owner, owned := apps.OwnerOf(c.desired); owned {
			add(owner, &c.desired.Spec)
		}
	}
	for owner := range m.workloads.states {
		if current := m.workloads.states[owner].Rollout.Current; current != nil {
			add(owner, &current.Spec)
		}
	}
	return out
}
