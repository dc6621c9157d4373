package policies

import (
	"encoding/json"
	"slices"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// Set is the policies of a node, and the labels of its namespaces. It is immutable.
type Set struct {
	Policies []Policy
	// Previous has the old versions of policies whose release waits for hooks. They permit connections, but isolate no pod.
	Previous   []Policy
	Namespaces map[string]map[string]string
}

// Policy is a valid NetworkPolicy with its defaults.
type Policy struct {
	Key  types.NamespacedName
	Spec networkingv1.NetworkPolicySpec
	pods labels.Selector
}

// Of returns the valid NetworkPolicies among objects. The sources report the invalid ones.
func Of(list []objects.Object) []Policy {
	return decode(list, func(o *apis.StoredOnlyObject) json.RawMessage {
		if o.IsRemovedPolicy() {
			return nil
		}
		return o.DefaultedSpec
	})
}

// PreviousOf returns [Set.Previous] for some objects.
func PreviousOf(list []objects.Object) []Policy {
	return decode(list, (*apis.StoredOnlyObject).PreviousSpec)
}

func decode(list []objects.Object, specOf func(*apis.StoredOnlyObject) json.RawMessage) (out []Policy) {
	for _, o := range objects.OfType[*apis.StoredOnlyObject](list) {
		p := Policy{Key: pod.KeyOf(o)}
		if apis.KindOf(o) == apis.KindNetworkPolicy && json.Unmarshal(specOf(o), &p.Spec) == nil {
			p.pods = selectorOf(&p.Spec.PodSelector)
			out = append(out, p)
		}
	}
	return out
}

// selectorOf converts a valid selector. An omitted one selects everything.
func selectorOf(s *metav1.LabelSelector) labels.Selector {
	if s == nil {
		return labels.Everything()
	}
	selector, err := metav1.LabelSelectorAsSelector(s)
	if err != nil {
		return labels.Nothing()
	}
	return selector
}

// Selects reports whether the policy applies to a pod. A pod on the host network counts as the machine, to which no policy applies.
func (p *Policy) Selects(target *corev1.Pod) bool {
	return target.Namespace == p.Key.Namespace && !target.Spec.HostNetwork && p.pods.Matches(labelsOf(target))
}

func (p *Policy) isolates(direction networkingv1.PolicyType) bool {
	return slices.Contains(p.Spec.PolicyTypes, direction)
}

// labelsOf gives the pod of a command Job the labels of its workload, so that it reaches what the workload reaches, and no more.
func labelsOf(p *corev1.Pod) labels.Set {
	text := p.Annotations[pod.CommandLabelsAnnotation]
	if text == "" {
		return p.Labels
	}
	inherited, _ := labels.ConvertSelectorToLabelsMap(text) // they were valid on the workload's pod
	return labels.Merge(p.Labels, inherited)
}

// namespaceLabels includes the label that the API server gives to each namespace.
func (s *Set) namespaceLabels(name string) labels.Set {
	return labels.Merge(s.Namespaces[name], labels.Set{corev1.LabelMetadataName: name})
}
