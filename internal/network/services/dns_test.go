package services

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

func TestDNSAddressAvoidsAddressesInUse(t *testing.T) {
	holder := []Service{{Service: &corev1.Service{Spec: corev1.ServiceSpec{ClusterIP: "10.96.0.10"}}}}
	choose := func(list []Service, prefix, agent, routed string, networks ...netip.Prefix) string {
		ip, found := DNSAddress(list, Ranges{netip.MustParsePrefix(prefix), networks}, agent, func(ip netip.Addr) bool { return ip.String() == routed })
		require.Equal(t, ip.IsValid(), found)
		return ip.String()
	}
	require.Equal(t, "10.96.0.10", choose(nil, "10.96.0.0/12", "", ""))
	require.Equal(t, "10.96.0.12", choose(holder, "10.96.0.0/12", "", "10.96.0.11"))
	require.NotEqual(t, "10.96.0.10", choose(nil, "10.96.0.0/12", "other", ""))
	require.Equal(t, "10.96.0.4", choose(nil, "10.96.0.0/29", "", ""))
	require.Equal(t, "10.96.1.0", choose(nil, "10.96.0.0/12", "", "", netip.MustParsePrefix("10.96.0.0/24")))
	require.Equal(t, "invalid IP", choose(nil, "10.96.0.0/24", "", "", netip.MustParsePrefix("10.96.0.0/24")))
}
