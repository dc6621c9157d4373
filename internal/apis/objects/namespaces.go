package objects

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/pod"
)

// ReasonOverridden is the warning reason for conflicting definitions of one object.
const ReasonOverridden = "Overridden"

// NamespaceLabels merges the labels of the Namespaces in a list, by name. Several manifests often define the same
// Namespace. On a conflict, the first file or URL by name wins, and there is a warning.
func NamespaceLabels(list []Object) (labels map[string]map[string]string, warnings []Problem) {
	origin := func(n *corev1.Namespace) string { return n.Annotations[pod.OriginAnnotation] }
	copies := OfType[*corev1.Namespace](list)
	slices.SortStableFunc(copies, func(a, b *corev1.Namespace) int { return cmp.Compare(origin(a), origin(b)) })
	labels = map[string]map[string]string{}
	setBy := map[[2]string]string{}
	for _, n := range copies {
		if labels[n.Name] == nil {
			labels[n.Name] = map[string]string{}
		}
		for _, key := range slices.Sorted(maps.Keys(n.Labels)) {
			label := [2]string{n.Name, key}
			if first, set := labels[n.Name][key]; !set {
				labels[n.Name][key], setBy[label] = n.Labels[key], origin(n)
			} else if first != n.Labels[key] {
				warnings = append(warnings, Problem{
					Origin: origin(n), Object: types.NamespacedName{Name: n.Name}, Kind: apis.KindNamespace, Reason: ReasonOverridden,
					Message: fmt.Sprintf("Namespace %s: metadata.labels[%s] is %q in %s and %q in %s; the first installed file by name wins",
						n.Name, key, first, setBy[label], n.Labels[key], origin(n)),
				})
			}
		}
	}
	return labels, warnings
}
