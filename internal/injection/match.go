package injection

import (
	"cmp"
	"maps"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// Namespaces maps namespace names to labels. Every namespace, listed or not, also has the label
// kubernetes.io/metadata.name.
type Namespaces map[string]map[string]string

// MergeNamespaces returns the labels of the Namespace manifests, overridden by those of the setting namespaceLabels.
func MergeNamespaces(declared, configured Namespaces) Namespaces {
	merged := Namespaces{}
	maps.Copy(merged, declared)
	for name, overrides := range configured {
		merged[name] = labels.Merge(declared[name], overrides)
	}
	return merged
}

func (n Namespaces) labelsOf(namespace string) labels.Set {
	namespace = cmp.Or(namespace, metav1.NamespaceDefault)
	out := labels.Set{}
	maps.Copy(out, n[namespace])
	out[corev1.LabelMetadataName] = namespace
	return out
}

// Matches reports whether a set selects a pod by namespace and labels. An empty or invalid selector, which validation
// rejects, matches nothing. Cluster pods never match, because the cluster injects their sidecars. The pod of a command Job
// never matches, because a sidecar would keep it from ending.
func Matches(set *kruise.SidecarSet, p *corev1.Pod, namespaces Namespaces) bool {
	if pod.FromCluster(p) || p.Annotations[pod.CommandOfAnnotation] != "" {
		return false
	}
	return SelectsNamespace(set, p.Namespace, namespaces) && Selects(set.Spec.Selector, labels.Set(p.Labels))
}

// ForNewPod returns the sets that are injected into a new pod.
func ForNewPod(active []*kruise.SidecarSet, p *corev1.Pod, namespaces Namespaces) []*kruise.SidecarSet {
	var matching []*kruise.SidecarSet
	for _, set := range active {
		if Matches(set, p, namespaces) && !set.Spec.InjectionStrategy.Paused {
			matching = append(matching, set)
		}
	}
	return PreferCanaries(matching)
}

// Selects reports whether a selector is valid, is not empty, and matches.
func Selects(selector *metav1.LabelSelector, actual labels.Set) bool {
	parsed, err := metav1.LabelSelectorAsSelector(selector)
	return err == nil && !parsed.Empty() && parsed.Matches(actual)
}

// SelectsNamespace reports whether a set can match pods of a namespace.
func SelectsNamespace(set *kruise.SidecarSet, namespace string, namespaces Namespaces) bool {
	return set.Spec.NamespaceSelector == nil || Selects(set.Spec.NamespaceSelector, namespaces.labelsOf(namespace))
}
