package proxy

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/podsync"
)

func TestLeavesRulesUnchanged(t *testing.T) {
	reportWithIPs := func(ips ...string) podsync.Report {
		r := podsync.Report{Pod: &corev1.Pod{}, Status: &corev1.PodStatus{}}
		for _, ip := range ips {
			r.Status.PodIPs = append(r.Status.PodIPs, corev1.PodIP{IP: ip})
		}
		return r
	}
	p := &Proxy{}
	p.snapshot.Store(&snapshot{})
	require.False(t, p.leavesRulesUnchanged(reportWithIPs(), reportWithIPs()), "the DNS server has not started")
	p.snapshot.Store(&snapshot{dns: dnsStatus{
		address:     netip.MustParseAddr("10.96.0.10"),
		podNetworks: []netip.Prefix{netip.MustParsePrefix("10.88.0.0/16"), netip.MustParsePrefix("192.0.2.5/32")},
	}})
	require.True(t, p.leavesRulesUnchanged(reportWithIPs(), reportWithIPs("10.88.0.2")))
	require.True(t, p.leavesRulesUnchanged(reportWithIPs("10.88.0.2"), reportWithIPs()))
	require.False(t, p.leavesRulesUnchanged(reportWithIPs("10.88.0.2"), reportWithIPs("10.88.0.3")), "the hosts file changes")
	require.False(t, p.leavesRulesUnchanged(reportWithIPs(), reportWithIPs("10.89.0.2")), "a new network")
	require.False(t, p.leavesRulesUnchanged(reportWithIPs("192.0.2.5"), reportWithIPs()), "an address with its own rule")
}
