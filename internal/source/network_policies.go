package source

import (
	"cmp"
	"encoding/json"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/pod"
)

// networkRule is an ingress or egress rule of a NetworkPolicy.
type networkRule struct {
	From  []json.RawMessage `json:"from"`
	To    []json.RawMessage `json:"to"`
	Ports []struct {
		Protocol corev1.Protocol     `json:"protocol"`
		Port     *intstr.IntOrString `json:"port"`
		EndPort  int32               `json:"endPort"`
	} `json:"ports"`
}

func (n networkRule) allowsAll() bool { return len(n.From)+len(n.To)+len(n.Ports) == 0 }

// allowsPort reports whether the rule names a port.
func (n networkRule) allowsPort(port corev1.ContainerPort) bool {
	for _, p := range n.Ports {
		if cmp.Or(p.Protocol, corev1.ProtocolTCP) == cmp.Or(port.Protocol, corev1.ProtocolTCP) &&
			(p.Port == nil || p.Port.String() == port.Name ||
				p.Port.IntVal <= port.ContainerPort && port.ContainerPort <= max(p.Port.IntVal, p.EndPort)) {
			return true
		}
	}
	return false
}

// restricts reports whether a NetworkPolicy would block any egress, any source, or ingress to a declared port. The
// default policy of many charts blocks none of these.
func restricts(policy *apis.StoredOnlyObject, groups []podGroup) bool {
	var spec struct {
		PodSelector metav1.LabelSelector `json:"podSelector"`
		PolicyTypes []string             `json:"policyTypes"`
		Ingress     []networkRule        `json:"ingress"`
		Egress      []networkRule        `json:"egress"`
	}
	decodeErr := json.Unmarshal(policy.Fields["spec"], &spec)
	selector, err := metav1.LabelSelectorAsSelector(&spec.PodSelector)
	switch {
	case decodeErr != nil || err != nil,
		(len(spec.Egress) > 0 || slices.Contains(spec.PolicyTypes, "Egress")) && !slices.ContainsFunc(spec.Egress, networkRule.allowsAll):
		return true
	case slices.Equal(spec.PolicyTypes, []string{"Egress"}), slices.ContainsFunc(spec.Ingress, networkRule.allowsAll):
		return false
	case slices.ContainsFunc(spec.Ingress, func(n networkRule) bool { return len(n.From) > 0 }):
		return true
	}
	ports := declaredPorts(groups, policy.Namespace, selector)
	return len(ports) == 0 || slices.ContainsFunc(ports, func(port corev1.ContainerPort) bool {
		return !slices.ContainsFunc(spec.Ingress, func(n networkRule) bool { return n.allowsPort(port) })
	})
}

// enforcesPolicies reports whether the pods run kube-router's policy controller, as in the security guide. Kubernetes has no
// object that announces such a controller, so other controllers are not recognized.
func (g podGroup) enforcesPolicies() bool {
	return g.template.Spec.HostNetwork && slices.ContainsFunc(g.template.Spec.Containers, func(c corev1.Container) bool {
		return c.Name == "kube-router" && slices.Contains(slices.Concat(c.Command, c.Args), "--run-firewall=true")
	})
}

func declaredPorts(groups []podGroup, namespace string, selector labels.Selector) (ports []corev1.ContainerPort) {
	for _, g := range groups {
		if g.owner.GetNamespace() == namespace && selector.Matches(labels.Set(g.template.Labels)) {
			for c := range pod.Containers(&g.template.Spec) {
				ports = append(ports, c.Ports...)
			}
		}
	}
	return ports
}
