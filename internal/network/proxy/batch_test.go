package proxy

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/podsync"
)

func TestKeepsRules(t *testing.T) {
	at := func(ips ...string) podsync.Report {
		r := podsync.Report{Pod: &corev1.Pod{}, Status: &corev1.PodStatus{}}
		for _, ip := range ips {
			r.Status.PodIPs = append(r.Status.PodIPs, corev1.PodIP{IP: ip})
		}
		return r
	}
	p := &Proxy{}
	p.snapshot.Store(&snapshot{})
	require.False(t, p.keepsRules(at(), at()), "the DNS server has not started")
	p.snapshot.Store(&snapshot{dns: dnsStatus{
		address: netip.MustParseAddr("10.96.0.10"),
		clients: []netip.Prefix{netip.MustParsePrefix("10.88.0.0/16"), netip.MustParsePrefix("192.0.2.5/32")},
	}})
	require.True(t, p.keepsRules(at(), at("10.88.0.2")))
	require.True(t, p.keepsRules(at("10.88.0.2"), at()))
	require.False(t, p.keepsRules(at("10.88.0.2"), at("10.88.0.3")), "the hosts file changes")
	require.False(t, p.keepsRules(at(), at("10.89.0.2")), "a new network")
	require.False(t, p.keepsRules(at("192.0.2.5"), at()), "an address with its own rule")
}
