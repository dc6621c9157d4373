package sidecarset

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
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
func SelectsNamespace(set *kruise.SidecarSet, namespace string, namespaces Namespaces) bool {
	return set.Spec.NamespaceSelector == nil || selects(set.Spec.NamespaceSelector, namespaces.labelsOf(namespace))
}

// AsPodSpec returns a spec that refers to every image and object that a set can add to a pod. It is not a valid spec.
func AsPodSpec(set *kruise.SidecarSet) *corev1.PodSpec {
	out := &corev1.PodSpec{Volumes: set.Spec.Volumes, ImagePullSecrets: set.Spec.ImagePullSecrets}
	for _, c := range slices.Concat(set.Spec.InitContainers, set.Spec.Containers) {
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
func (index RevisionIndex) ColdUpgradedContainers(current pod.SidecarRevision, next Revision, hashes pod.ConfigHashes) []corev1.Container {
	var out []corev1.Container
	target := pod.SidecarRevision{Name: next.Name}.WithConfigHashes(hashes)
	for _, name := range longRunningNames(next.Set) {
		c := kruise.FindContainer(next.Set, name)
		if c.UpgradeStrategy.UpgradeType != kruise.HotUpgrade && !index.keepsContainer(name, current, target) {
			out = append(out, c.Container)
		}
	}
	return out
}
