package services

import (
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// The name of the DNS server, as in a cluster.
const (
	DNSName      = "kube-dns"
	DNSNamespace = metav1.NamespaceSystem
)

// dnsOffset is the conventional position of the DNS server in the Service CIDR.
const dnsOffset = 10

// DNSAddress chooses the DNS server's address from the start of the Service CIDR. agent is "" for the default agent.
// Additional agents on the host begin at another offset, because a stopped agent's address appears to be free.
func DNSAddress(list []Service, r Ranges, agent string, taken func(netip.Addr) bool) (netip.Addr, bool) {
	size := uint32(1)<<min(32-r.ClusterIPs.Bits(), 24) - 2 // excludes the network and broadcast addresses
	begin := uint32(dnsOffset - 1)
	if agent != "" {
		begin += 1 + hash(agent)%(min(size, staticAddresses-dnsOffset)-1)
	}
	for n := range size {
		ip := offset(r.ClusterIPs.Masked().Addr(), 1+(begin+n)%size)
		if !slices.ContainsFunc(list, func(s Service) bool { return s.Spec.ClusterIP == ip.String() }) && !r.inNetwork(ip) && !taken(ip) {
			return ip, true
		}
	}
	return netip.Addr{}, false
}

// WithDNS adds the kube-dns Service, unless the address is invalid or a manifest already defines it.
func WithDNS(states []State, address netip.Addr) []State {
	if !address.IsValid() || slices.ContainsFunc(states, func(s State) bool { return s.Namespace == DNSNamespace && s.Name == DNSName }) {
		return states
	}
	return append(slices.Clip(states), State{
		Service: Service{Service: &corev1.Service{
			Namespace: DNSNamespace, Name: DNSName,
			Spec: corev1.ServiceSpec{Type: corev1.ServiceTypeClusterIP, ClusterIP: address.String()},
		}},
		Ports: []Port{
			{Name: "dns", Protocol: corev1.ProtocolUDP, Port: 53},
			{Name: "dns-tcp", Protocol: corev1.ProtocolTCP, Port: 53},
		},
	})
}
