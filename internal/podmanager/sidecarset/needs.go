package sidecarset

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
)

// Injectable returns the revisions that new pods can get: the latest or its fallback, and the one that set is pinned to.
func (h History) Injectable(set *kruise.SidecarSet) (out []*kruise.SidecarSet) {
	if len(h) > 0 {
		out = append(out, h.newestUsable().Set)
	}
	if pinned, err := h.pinned(set.Spec.InjectionStrategy.Revision); err == nil && pinned != nil {
		out = append(out, pinned.Set)
	}
	return out
}

// SelectsNamespace reports whether a set can match pods of a namespace.
func SelectsNamespace(s *kruise.SidecarSet, namespace string, namespaces Namespaces) bool {
	return s.Spec.NamespaceSelector == nil || selects(s.Spec.NamespaceSelector, namespaces.labelsOf(namespace))
}

// AsPodSpec returns a spec that refers to every image and object that a set can add to a pod. It is not a valid spec.
func AsPodSpec(s *kruise.SidecarSet) *corev1.PodSpec {
	out := &corev1.PodSpec{Volumes: s.Spec.Volumes, ImagePullSecrets: s.Spec.ImagePullSecrets}
	for _, c := range slices.Concat(s.Spec.InitContainers, s.Spec.Containers) {
		out.Containers = append(out.Containers, c.Container)
		if c.UpgradeStrategy.UpgradeType == kruise.HotUpgrade {
			idle := corev1.Container{Image: c.UpgradeStrategy.HotUpgradeEmptyImage, ImagePullPolicy: c.ImagePullPolicy}
			out.Containers = append(out.Containers, idle)
		}
	}
	return out
}

// ColdUpgradedContainers returns the new specs of the containers that must restart to update a pod to a revision with
// the given configuration hashes.
func (l RevisionIndex) ColdUpgradedContainers(from string, to Revision, values ConfigHashes) (out []corev1.Container) {
	for _, name := range longRunningNames(to.Set) {
		c := kruise.FindContainer(to.Set, name)
		if c.UpgradeStrategy.UpgradeType != kruise.HotUpgrade && !l.keepsContainer(name, from, withConfigHashes(to.Name, values)) {
			out = append(out, c.Container)
		}
	}
	return out
}
