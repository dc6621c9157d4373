package apis

import (
	"maps"
	"path"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// BalancerAddressAdvice is the way forward for a Service that fails CheckBalancerAddress.
const BalancerAddressAdvice = "to publish on one address, use hostPort with hostIP; to publish on all addresses, remove the field"

// The fields with which a LoadBalancer chooses its address.
const (
	FieldLoadBalancerIP    = "spec.loadBalancerIP"
	FieldLoadBalancerClass = "spec.loadBalancerClass"
)

// CheckBalancerAddress returns an error for each field with which a LoadBalancer chooses its address. Its owner may count on that to
// keep the Service private. The check is not part of ValidateObject, because earlier nodelet versions accepted the fields. The errors
// have no line.
func CheckBalancerAddress(object runtime.Object) (errs []Error) {
	s, ok := object.(*corev1.Service)
	if !ok || s.Spec.Type != corev1.ServiceTypeLoadBalancer {
		return nil
	}
	const detail = "not supported, because a LoadBalancer answers on every address of the machine; " + BalancerAddressAdvice
	if s.Spec.LoadBalancerIP != "" {
		errs = append(errs, Error{Field: FieldLoadBalancerIP, Reason: "Unsupported", Detail: detail})
	}
	if s.Spec.LoadBalancerClass != nil {
		errs = append(errs, Error{Field: FieldLoadBalancerClass, Reason: "Unsupported", Detail: detail})
	}
	for _, key := range slices.Sorted(maps.Keys(s.Annotations)) {
		if asksForAddress(key, s.Annotations[key]) {
			errs = append(errs, Error{Field: "metadata.annotations[" + key + "]", Reason: "Unsupported", Detail: detail})
		}
	}
	return errs
}

// asksForAddress reports whether an annotation asks a load balancer for an address, a pool of addresses or an internal network. Several
// providers have changed the prefix of their keys, so only the name counts.
func asksForAddress(key, value string) bool {
	key, value = strings.ToLower(key), strings.ToLower(strings.TrimSpace(value))
	switch path.Base(key) {
	case "loadbalancerips", "address-pool", "lb-ipam-ips", "ipv4pools", "ipv6pools", // MetalLB, kube-vip, Cilium and Calico
		"aws-load-balancer-eip-allocations", "aws-load-balancer-private-ipv4-addresses", "load-balancer-ip-addresses",
		"azure-load-balancer-ipv4", "azure-load-balancer-ipv6", "azure-pip-name", "qcloud-loadbalancer-internal-subnetid":
		return value != ""
	case "aws-load-balancer-internal", "azure-load-balancer-internal", "oci-load-balancer-internal", "openstack-internal-load-balancer",
		"cce-load-balancer-internal-vpc", "scw-loadbalancer-private", "disable-public-network":
		return value != "" && value != "false"
	case "aws-load-balancer-scheme", "load-balancer-type", "do-loadbalancer-network", "alibaba-cloud-loadbalancer-address-type",
		"ibm-load-balancer-cloud-provider-ip-type":
		return slices.Contains([]string{"internal", "intranet", "private"}, value)
	}
	return key == "lbipam.cilium.io/ips" && value != "" || key == "oci-network-load-balancer.oraclecloud.com/internal" && value == "true"
}
