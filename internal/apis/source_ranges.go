package apis

import (
	"encoding/binary"
	"net/netip"
	"reflect"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// noSourceRanges is why nodelet rejects source ranges: the Service's port would be open to all.
const noSourceRanges = "source ranges; use the host's firewall"

// CheckSourceRangesAnnotation applies the rule of spec.loadBalancerSourceRanges to the equivalent annotation of a Service. It is
// not part of ValidateObject, because earlier nodelet versions accepted the annotation. The errors have no line.
func CheckSourceRangesAnnotation(object runtime.Object) []Error {
	const key = corev1.AnnotationLoadBalancerSourceRangesKey
	s, ok := object.(*corev1.Service)
	if !ok || strings.TrimSpace(s.Annotations[key]) == "" || coversIPv4(strings.Split(s.Annotations[key], ",")) {
		return nil
	}
	const path = "metadata.annotations[" + key + "]"
	return []Error{{Field: path, Reason: "Unsupported", Detail: "not supported yet: " + noSourceRanges}}
}

// allowingEveryone accepts source ranges that exclude no client.
func allowingEveryone() valueFilter {
	return valueFilter{"ranges that cover 0.0.0.0/0", func(_, v reflect.Value) bool {
		ranges, _ := reflect.TypeAssert[[]string](v)
		return coversIPv4(ranges)
	}}
}

// coversIPv4 reports whether ranges in CIDR notation contain every IPv4 address. Services have no IPv6 clients.
func coversIPv4(ranges []string) bool {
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
