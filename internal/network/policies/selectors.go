package policies

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
)

// Selector is a choice of pods in a policy. Equal choices have equal values of Field and Text, wherever the policy has them.
type Selector struct {
	// Field is podSelector, ingress or egress. Text describes the labels.
	Field, Text string

	namespace string
	peer      networkingv1.NetworkPolicyPeer
}

// Selectors returns the selector of the policy's own pods, and those of its peers.
func (p *Policy) Selectors() (all []Selector) {
	add := func(field string, peers ...networkingv1.NetworkPolicyPeer) {
		for _, peer := range peers {
			if peer.IPBlock != nil {
				continue
			}
			text := "pods {" + selectorOf(peer.PodSelector).String() + "}"
			if peer.NamespaceSelector != nil {
				text += " in namespaces {" + selectorOf(peer.NamespaceSelector).String() + "}"
			}
			all = append(all, Selector{Field: field, Text: text, namespace: p.Key.Namespace, peer: peer})
		}
	}
	add("podSelector", networkingv1.NetworkPolicyPeer{PodSelector: &p.Spec.PodSelector})
	for _, rule := range p.Spec.Ingress {
		add("ingress", rule.From...)
	}
	for _, rule := range p.Spec.Egress {
		add("egress", rule.To...)
	}
	return all
}

// Matches reports whether a selector matches one of some pods. Only the namespaces of the set count.
func (s *Set) Matches(selector Selector, pods ...*corev1.Pod) bool {
	return slices.ContainsFunc(pods, s.matcherOf(selector.namespace, selector.peer))
}

// MatchesDNS reports whether a selector matches the node's DNS server.
func (s *Set) MatchesDNS(selector Selector) bool { return s.Matches(selector, dnsPod()) }

// matcherOf returns the test for the pods of a peer without an ipBlock, in a policy of a namespace.
func (s *Set) matcherOf(namespace string, peer networkingv1.NetworkPolicyPeer) func(*corev1.Pod) bool {
	podSelector, namespaceSelector := selectorOf(peer.PodSelector), selectorOf(peer.NamespaceSelector)
	return func(p *corev1.Pod) bool {
		if peer.NamespaceSelector == nil {
			return p.Namespace == namespace && podSelector.Matches(labelsOf(p))
		}
		return podSelector.Matches(labelsOf(p)) && namespaceSelector.Matches(s.namespaceLabels(p.Namespace))
	}
}
