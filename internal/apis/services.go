package apis

import (
	"reflect"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"
	corev1api "k8s.io/kubernetes/pkg/apis/core/v1"
	"k8s.io/kubernetes/pkg/apis/core/validation"
)

// defaultService returns a copy of a Service with the defaults of the API server, and with what that
// derives from spec.clusterIP.
func defaultService(s *corev1.Service) *corev1.Service {
	out := copyOf(s)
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
	errs := judge(s, corev1api.Convert_v1_Service_To_core_Service, validation.ValidateServiceCreate)
	return append(errs, unsupported(reflect.ValueOf(s))...)
}

const ipv4Only = "Services have no IPv6 address; connect over IPv4 and set ipFamilyPolicy to PreferDualStack"

// serviceTable is the part of the support table about Services.
func serviceTable() map[string]rules {
	const oneNode = "all pods of a Service are on this node"
	const machine = "a Service of type LoadBalancer has every address of the machine"
	return map[string]rules{
		"Service": merge(honours("apiVersion", "kind", "metadata", "spec"), quiet("the node reports it", "status")),
		"ServiceSpec": merge(
			honours("ports", "selector", "clusterIP", "clusterIPs", "type", "sessionAffinity", "externalName",
				"sessionAffinityConfig", "publishNotReadyAddresses", "allocateLoadBalancerNodePorts"),
			warns(machine, "externalIPs", "loadBalancerIP"),
			quiet(machine, "loadBalancerClass"),
			quiet(oneNode, "externalTrafficPolicy", "internalTrafficPolicy", "trafficDistribution", "healthCheckNodePort"),
			rules{
				"ipFamilyPolicy": {
					support: pointless, reason: ipv4Only, warns: always,
					accepts: only(string(corev1.IPFamilyPolicySingleStack), string(corev1.IPFamilyPolicyPreferDualStack)),
				},
				"ipFamilies":               {support: refused, reason: "Services without an IPv4 address", accepts: withIPv4()},
				"loadBalancerSourceRanges": {support: refused, reason: "source ranges; use the firewall of the machine", accepts: eachOf("0.0.0.0/0")},
			},
		),
		"SessionAffinityConfig": honours("clientIP"),
		"ClientIPConfig":        honours("timeoutSeconds"),
		"ServicePort": merge(honours("name", "protocol", "port", "targetPort", "nodePort"),
			quiet("it is a note for other programs", "appProtocol")),
	}
}

// withIPv4 accepts lists of address families that have IPv4.
func withIPv4() acceptance {
	return acceptance{"lists with " + string(corev1.IPv4Protocol), func(_, v reflect.Value) bool {
		for i := range v.Len() {
			if v.Index(i).String() == string(corev1.IPv4Protocol) {
				return true
			}
		}
		return false
	}}
}
