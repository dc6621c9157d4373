package apis

import (
	"cmp"
	"fmt"
	"math"
	"reflect"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"
	serviceapi "k8s.io/kubernetes/pkg/api/v1/service"
	corev1api "k8s.io/kubernetes/pkg/apis/core/v1"
	"k8s.io/kubernetes/pkg/apis/core/validation"
)

// defaultService returns a defaulted copy of a Service, with clusterIP and clusterIPs filled in from each other.
func defaultService(s *corev1.Service) *corev1.Service {
	out := copyWithNamespace(s)
	corev1api.SetObjectDefaults_Service(out)
	dropFieldsOfOtherTypes(out)
	switch spec := &out.Spec; {
	case spec.ClusterIP == "" && len(spec.ClusterIPs) > 0:
		spec.ClusterIP = spec.ClusterIPs[0]
	case spec.ClusterIP != "" && len(spec.ClusterIPs) == 0:
		spec.ClusterIPs = []string{spec.ClusterIP}
	}
	return out
}

// dropFieldsOfOtherTypes clears the fields that a Service's type does not use, and returns their paths. The API server does that
// only when an edit changes the type. A manifest keeps the fields, and must still be valid when it is read without that history.
func dropFieldsOfOtherTypes(s *corev1.Service) (dropped []string) {
	spec := &s.Spec
	dropIf := func(unused bool, path string, pointer reflect.Value) {
		if unused && !isUnset(pointer.Elem()) {
			pointer.Elem().SetZero()
			dropped = append(dropped, "spec."+path)
		}
	}
	isBalancer, isAlias := spec.Type == corev1.ServiceTypeLoadBalancer, spec.Type == corev1.ServiceTypeExternalName
	hasNodePorts := isBalancer || spec.Type == corev1.ServiceTypeNodePort
	dropIf(isAlias, "clusterIP", reflect.ValueOf(&spec.ClusterIP))
	dropIf(isAlias, "clusterIPs", reflect.ValueOf(&spec.ClusterIPs))
	dropIf(isAlias, "ipFamilies", reflect.ValueOf(&spec.IPFamilies))
	dropIf(isAlias, "ipFamilyPolicy", reflect.ValueOf(&spec.IPFamilyPolicy))
	dropIf(!isBalancer, "allocateLoadBalancerNodePorts", reflect.ValueOf(&spec.AllocateLoadBalancerNodePorts))
	dropIf(!isBalancer, "loadBalancerIP", reflect.ValueOf(&spec.LoadBalancerIP))
	dropIf(!isBalancer, "loadBalancerClass", reflect.ValueOf(&spec.LoadBalancerClass))
	dropIf(!serviceapi.NeedsHealthCheck(s), "healthCheckNodePort", reflect.ValueOf(&spec.HealthCheckNodePort))
	dropIf(!hasNodePorts && (isAlias || len(spec.ExternalIPs) == 0), "externalTrafficPolicy", reflect.ValueOf(&spec.ExternalTrafficPolicy))
	for i := range spec.Ports {
		dropIf(!hasNodePorts, fmt.Sprintf("ports[%d].nodePort", i), reflect.ValueOf(&spec.Ports[i].NodePort))
	}
	return dropped
}

// ignoredServiceFields is the part of IgnoredFields that depends on more than one field of a Service.
func ignoredServiceFields(s *corev1.Service) (out []IgnoredField) {
	if s.Spec.IPFamilyPolicy == nil && len(s.Spec.IPFamilies) > 1 {
		out = append(out, IgnoredField{"spec.ipFamilies", ReasonNeedsCluster, "spec.ipFamilies is ignored and needs a cluster: " + ipv4Only})
	}
	for _, at := range dropFieldsOfOtherTypes(s.DeepCopy()) {
		message := fmt.Sprintf("%s has no effect on this Service of type %s", at, cmp.Or(s.Spec.Type, corev1.ServiceTypeClusterIP))
		out = append(out, IgnoredField{at, ReasonWithoutEffect, message})
	}
	return out
}

func validateService(s *corev1.Service) field.ErrorList {
	allocated := *s
	if serviceapi.NeedsHealthCheck(s) { // the API server allocates this port before it validates; nodelet needs none
		allocated.Spec.HealthCheckNodePort = cmp.Or(s.Spec.HealthCheckNodePort, math.MaxUint16)
	}
	errs := validateAs(&allocated, corev1api.Convert_v1_Service_To_core_Service, validation.ValidateServiceCreate)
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
			ignoresWithWarning(machine, "externalIPs"),
			sameRule(rule{ // CheckBalancerAddress applies this rule
				support: fieldRejected, reason: "a LoadBalancer on one address; use hostPort with hostIP",
				accepts: valueFilter{"a value that an earlier nodelet installed, or any value on a node of a cluster", always},
			}, []string{"loadBalancerIP", "loadBalancerClass"}),
			ignoresSilently(oneNode, "externalTrafficPolicy", "internalTrafficPolicy", "trafficDistribution", "healthCheckNodePort"),
			rules{
				"ipFamilyPolicy": {
					support: fieldIgnored, reason: ipv4Only, warns: true,
					accepts: onlyValues(string(corev1.IPFamilyPolicySingleStack), string(corev1.IPFamilyPolicyPreferDualStack)),
				},
				"ipFamilies":               {support: fieldRejected, reason: "Services without an IPv4 address", accepts: withIPv4()},
				"loadBalancerSourceRanges": {support: fieldRejected, reason: noSourceRanges, accepts: allowingEveryone()},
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
