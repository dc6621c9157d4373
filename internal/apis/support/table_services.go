package support

import (
	"encoding/binary"
	"net/netip"
	"reflect"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// endpointsTable is the part of the support table about Endpoints and EndpointSlices.
func endpointsTable() map[string]Rules {
	const note, topology = "it is informational", "a single node has no topology"
	return map[string]Rules{
		"Endpoints":       supports("apiVersion", "kind", "metadata", "subsets"),
		"EndpointSubset":  supports("addresses", "notReadyAddresses", "ports"),
		"EndpointAddress": merge(supports("ip", "hostname"), ignoresSilently(note, "targetRef"), ignoresSilently(topology, "nodeName")),
		"EndpointPort":    merge(supports("name", "port", "protocol"), ignoresSilently(note, "appProtocol")),
		"EndpointSlice":   supports("apiVersion", "kind", "metadata", "addressType", "endpoints", "ports"),
		"Endpoint": merge(supports("addresses", "conditions", "hostname"), ignoresSilently(note, "targetRef"),
			ignoresSilently(topology, "nodeName", "zone", "hints", "deprecatedTopology")),
		"EndpointConditions": supports("ready", "serving", "terminating"),
	}
}

// IPv4Only is why nodelet ignores a request for an IPv6 address.
const IPv4Only = "Services have no IPv6 address; connect over IPv4 and set ipFamilyPolicy to PreferDualStack"

// serviceTable is the part of the support table about Services.
func serviceTable() map[string]Rules {
	const oneNode = "all pods of a Service are on this node"
	const machine = "a Service of type LoadBalancer has every address of the machine"
	return map[string]Rules{
		"Service": merge(supports("apiVersion", "kind", "metadata", "spec"), ignoresSilently("the node reports it", "status")),
		"ServiceSpec": merge(
			supports("ports", "selector", "clusterIP", "clusterIPs", "type", "sessionAffinity", "externalName",
				"sessionAffinityConfig", "publishNotReadyAddresses", "allocateLoadBalancerNodePorts"),
			ignoresWithWarning(machine, "externalIPs"),
			sameRule(Rule{ // apis.CheckBalancerAddress applies this rule
				Level: Rejected, Reason: "a LoadBalancer on one address; use hostPort with hostIP",
				accepts: valueFilter{"a value that an earlier nodelet installed, or any value on a node of a cluster", always},
			}, []string{"loadBalancerIP", "loadBalancerClass"}),
			ignoresSilently(oneNode, "externalTrafficPolicy", "internalTrafficPolicy", "trafficDistribution", "healthCheckNodePort"),
			Rules{
				"ipFamilyPolicy": {
					Level: Ignored, Reason: IPv4Only, Warns: true,
					accepts: onlyValues(string(corev1.IPFamilyPolicySingleStack), string(corev1.IPFamilyPolicyPreferDualStack)),
				},
				"ipFamilies":               {Level: Rejected, Reason: "Services without an IPv4 address", accepts: withIPv4()},
				"loadBalancerSourceRanges": {Level: Rejected, Reason: NoSourceRanges, accepts: allowingEveryone()},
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

// NoSourceRanges is why nodelet rejects source ranges: the Service's port would be open to all.
const NoSourceRanges = "source ranges; use the host's firewall"

// allowingEveryone accepts source ranges that exclude no client.
func allowingEveryone() valueFilter {
	return valueFilter{"ranges that cover 0.0.0.0/0", func(_, v reflect.Value) bool {
		ranges, _ := reflect.TypeAssert[[]string](v)
		return CoversIPv4(ranges)
	}}
}

// CoversIPv4 reports whether ranges in CIDR notation contain every IPv4 address. Services have no IPv6 clients.
func CoversIPv4(ranges []string) bool {
	var prefixes []netip.Prefix
	for _, text := range ranges {
		if p, err := netip.ParsePrefix(strings.TrimSpace(text)); err == nil && p.Addr().Is4() {
			prefixes = append(prefixes, p.Masked())
		}
	}
	slices.SortFunc(prefixes, func(a, b netip.Prefix) int { return a.Addr().Compare(b.Addr()) })
	var covered uint64 // the number of addresses before the first gap
	for _, p := range prefixes {
		if first := uint64(binary.BigEndian.Uint32(p.Addr().AsSlice())); first <= covered {
			covered = max(covered, first+1<<(32-p.Bits()))
		}
	}
	return covered == 1<<32
}
