package apis

import (
	"reflect"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"
	corev1api "k8s.io/kubernetes/pkg/apis/core/v1"
	"k8s.io/kubernetes/pkg/apis/core/validation"
)

// defaultService returns a defaulted copy of a Service, with clusterIP and clusterIPs filled in from each other.
func defaultService(s *corev1.Service) *corev1.Service {
	out := copyWithNamespace(s)
	corev1api.SetObjectDefaults_Service(out)
	switch spec := &out.Spec; {
	case spec.ClusterIP == "" && len(spec.ClusterIPs) > 0:
		spec.ClusterIP = spec.ClusterIPs[0]
	case spec.ClusterIP != "" && len(spec.ClusterIPs) == 0:
		spec.ClusterIPs = []string{spec.ClusterIP}
	}
	return out
}

func validateService(s *corev1.Service) field.ErrorList {
	errs := validateAs(s, corev1api.Convert_v1_Service_To_core_Service, validation.ValidateServiceCreate)
	return append(errs, unsupported(reflect.ValueOf(s))...)
}

const ipv4Only = "Services have no IPv6 address; connect over IPv4 and set ipFamilyPolicy to PreferDualStack"

// serviceTable is the part of the support table about Services.
func serviceTable() map[string]rules {
	const oneNode = "all pods of a Service are on this node"
	const machine = "a Service of type LoadBalancer has every address of the machine"
	return map[string]rules{
		"Service": merge(supports("apiVersion", "kind", "metadata", "spec"), ignoresSilently("the node reports it", "status")),
		"ServiceSpec": merge(
			supports("ports", "selector", "clusterIP", "clusterIPs", "type", "sessionAffinity", "externalName",
				"sessionAffinityConfig", "publishNotReadyAddresses", "allocateLoadBalancerNodePorts"),
			ignoresWithWarning(machine, "externalIPs", "loadBalancerIP"),
			ignoresSilently(machine, "loadBalancerClass"),
			ignoresSilently(oneNode, "externalTrafficPolicy", "internalTrafficPolicy", "trafficDistribution", "healthCheckNodePort"),
			rules{
				"ipFamilyPolicy": {
					support: fieldIgnored, reason: ipv4Only, warns: true,
					accepts: onlyValues(string(corev1.IPFamilyPolicySingleStack), string(corev1.IPFamilyPolicyPreferDualStack)),
				},
				"ipFamilies": {support: fieldRejected, reason: "Services without an IPv4 address", accepts: withIPv4()},
				"loadBalancerSourceRanges": {
					support: fieldRejected, reason: "source ranges; use the host's firewall", accepts: onlyListValues("0.0.0.0/0"),
				},
			},
		),
		"SessionAffinityConfig": supports("clientIP"),
		"ClientIPConfig":        supports("timeoutSeconds"),
		"ServicePort": merge(supports("name", "protocol", "port", "targetPort", "nodePort"),
			ignoresSilently("it is informational", "appProtocol")),
	}
}

// withIPv4 accepts lists of address families that have IPv4.
func withIPv4() valueFilter {
	return valueFilter{"lists with " + string(corev1.IPv4Protocol), func(_, v reflect.Value) bool {
		for i := range v.Len() {
			if v.Index(i).String() == string(corev1.IPv4Protocol) {
				return true
			}
		}
		return false
	}}
}
