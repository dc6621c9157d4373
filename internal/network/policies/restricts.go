package policies

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
)

// NeedingEnforcement returns the policies that their owner relies on nodelet to enforce, given the pods that the node runs or would run.
func NeedingEnforcement(all []Policy, pods []*corev1.Pod) []Policy {
	if slices.ContainsFunc(pods, isKubeRouter) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(all), func(p Policy) bool { return !p.restricts(pods) })
}

// isKubeRouter reports whether a pod runs kube-router's policy controller. Kubernetes has no object that announces such a controller,
// so other controllers are not recognized.
func isKubeRouter(p *corev1.Pod) bool {
	return p.Spec.HostNetwork && slices.ContainsFunc(p.Spec.Containers, func(c corev1.Container) bool {
		return c.Name == "kube-router" && slices.Contains(slices.Concat(c.Command, c.Args), "--run-firewall=true")
	})
}

// restricts reports whether the policy blocks any egress, any source, or ingress to a declared port. The default policy of many charts
// blocks none of these.
func (p *Policy) restricts(pods []*corev1.Pod) bool {
	allowsAllEgress := func(r networkingv1.NetworkPolicyEgressRule) bool { return len(r.To)+len(r.Ports) == 0 }
	allowsAllIngress := func(r networkingv1.NetworkPolicyIngressRule) bool { return len(r.From)+len(r.Ports) == 0 }
	switch {
	case p.isolates(networkingv1.PolicyTypeEgress) && !slices.ContainsFunc(p.Spec.Egress, allowsAllEgress):
		return true
	case !p.isolates(networkingv1.PolicyTypeIngress), slices.ContainsFunc(p.Spec.Ingress, allowsAllIngress):
		return false
	}
	var open []networkingv1.NetworkPolicyPort
	for _, rule := range p.Spec.Ingress {
		if len(rule.From) > 0 {
			return true
		}
		open = append(open, rule.Ports...)
	}
	var declared []corev1.ContainerPort
	for _, target := range pods {
		if target.Namespace == p.Key.Namespace && p.pods.Matches(labelsOf(target)) {
			declared = append(declared, portsOf(target)...)
		}
	}
	return len(declared) == 0 || slices.ContainsFunc(declared, func(port corev1.ContainerPort) bool {
		return !slices.ContainsFunc(open, func(allowed networkingv1.NetworkPolicyPort) bool { return covers(allowed, port) })
	})
}
