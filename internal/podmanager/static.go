package podmanager

import (
	"maps"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
)

// When the agent runs as the kubelet, the bare Pods of its manifests are static pods, and follow the kubelet's rules:
//
//   - They are critical whatever their priority: never evicted or preempted, admitted first and during node pressure, and
//     allowed to preempt. Their priority still decides when a drain or shutdown stops them.
//   - Their selectors match the labels of the Node object, and their PriorityClass need not exist locally.
//   - An edit of their annotations replaces them.
//
// No checkpoint records that a pod is static, so the rules apply at once to the pods that another agent has started.

func (n *Node) isStatic(p *corev1.Pod) bool { return n.AsKubelet && pod.IsBareManifest(p) }

func (n *Node) isCritical(p *corev1.Pod) bool { return n.isStatic(p) || pod.Critical(p) }

// annotationsReplace reports whether two declared versions of a pod differ in annotations that need a new static pod. Tools such
// as Kubespray store the checksum of a file on the host there, so that the pod reads the file again.
func (n *Node) annotationsReplace(before, after *corev1.Pod) bool {
	return n.isStatic(after) && !maps.Equal(apps.UserAnnotations(before), apps.UserAnnotations(after))
}

// specHash returns the hash that the sandbox of a declared pod records, and that decides whether an orphan is adopted. It covers the
// annotations of a static pod. A sandbox of a standalone or older agent lacks that part, and matches any annotations (INV-21).
func (n *Node) specHash(declared *corev1.Pod) string {
	if n.isStatic(declared) {
		return pod.SpecHashWithAnnotations(declared, apps.UserAnnotations(declared))
	}
	return pod.SpecHash(declared)
}
