package sidecarset

import (
	"maps"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// Namespaces are the labels of the namespaces of the node, by name. A namespace that
// is not in it has the label kubernetes.io/metadata.name alone, which none can lack.
type Namespaces map[string]map[string]string

// labelsOf returns the labels of a namespace.
func (n Namespaces) labelsOf(namespace string) labels.Set {
	if namespace == "" {
		namespace = metav1.NamespaceDefault
	}
	out := labels.Set{}
	maps.Copy(out, n[namespace])
	out[corev1.LabelMetadataName] = namespace
	return out
}

// Matches reports whether a set is for a pod, by the namespace and the labels of the
// pod. A selector that selects nothing in particular, or that cannot be read, matches
// no pod: validation has refused it. Pods of a cluster get their sidecars there.
func Matches(s *kruise.SidecarSet, p *corev1.Pod, namespaces Namespaces) bool {
	if pod.FromCluster(p) {
		return false
	}
	return SelectsNamespace(s, p.Namespace, namespaces) && selects(s.Spec.Selector, labels.Set(p.Labels))
}

func selects(selector *metav1.LabelSelector, set labels.Set) bool {
	parsed, err := metav1.LabelSelectorAsSelector(selector)
	return err == nil && !parsed.Empty() && parsed.Matches(set)
}
