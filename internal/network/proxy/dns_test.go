package proxy

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host/hostnet"
	"nodelet.dev/nodelet/internal/network/dns"
	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/podsync/cache"
)

func TestClientNetworksExcludeOtherHosts(t *testing.T) {
	networks := func() []netip.Prefix {
		return []netip.Prefix{netip.MustParsePrefix("10.9.0.0/24"), netip.MustParsePrefix("192.0.2.0/24")}
	}
	host := []string{"2001:db8::1", "192.0.2.1"}
	got := clientNetworks(nil, []netip.Addr{addr("192.0.2.7"), {}, addr("10.9.0.2"), addr("10.9.0.3"), addr("10.8.0.2")}, hostnet.Addresses{NodeIPs: host}, networks)
	require.Equal(t, "[10.8.0.2/32 10.9.0.0/24 192.0.2.7/32]", fmt.Sprint(got))
	require.Equal(t, "[10.9.0.0/24]", fmt.Sprint(clientNetworks(got, nil, hostnet.Addresses{NodeIPs: host}, networks)), "only the bridge subnet remains without pods")
	conflict := hostnet.Addresses{Conflicts: []netip.Prefix{netip.MustParsePrefix("10.9.0.0/24")}}
	require.Equal(t, "[10.9.0.2/32]", fmt.Sprint(clientNetworks(got, []netip.Addr{addr("10.9.0.2")}, conflict, networks)))
}

// failingDNSRules rejects the DNS rules while refuse is set.
type failingDNSRules struct {
	fakeRules
	refuse       bool
	next, active DNSRoute
	refusals     int
	timeouts     int // the number of calls that will time out
}

func (r *failingDNSRules) SetDNS(route DNSRoute) { r.next = route }

func (r *failingDNSRules) Apply(context.Context, []services.State) error {
	if r.timeouts > 0 {
		r.timeouts--
		time.Sleep(nftTimeout)
		return errNFTTimeout
	}
	if r.refuse && r.next.Address.IsValid() {
		r.refusals++
		return errors.New("not supported")
	}
	r.active = r.next
	return nil
}

func TestServicesWorkWhenDNSRulesAreRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &failingDNSRules{refuse: true}
		n := &nameserver{proxy: &Proxy{Options: withHost(Options{Rules: r})}, route: DNSRoute{Address: addr("10.96.0.10")}}
		states := services.Resolve([]services.Service{service()}, nil, nil)
		for range 2 {
			require.NoError(t, n.apply(t.Context(), states))
			require.ErrorContains(t, n.dnsRulesErr, "not supported")
		}
		require.Equal(t, 1, r.refusals)

		r.refuse = false
		time.Sleep(retryPeriod)
		require.NoError(t, n.apply(t.Context(), states))
		require.NoError(t, n.dnsRulesErr)

		r.refuse = true
		require.Error(t, n.apply(t.Context(), states))
		require.Equal(t, n.route, r.active, "a later failure must not remove the rules that pods use")
	})
}

func TestSandboxWaitsForSlowRules(t *testing.T) {
	for timeouts, want := range map[int]string{0: "10.96.0.10", 2: "10.96.0.10", 7: ""} {
		synctest.Test(t, func(t *testing.T) {
			p := &Proxy{Options: withHost(Options{Rules: &failingDNSRules{timeouts: timeouts}, DNS: DNSOptions{Serve: true}, Pods: cache.New()})}
			p.dnsRequests.pods, p.dnsRequests.synced = map[types.UID]netip.Addr{}, make(chan struct{})
			p.snapshot.Store(&snapshot{})
			n := &nameserver{proxy: p, route: DNSRoute{Address: addr("10.96.0.10")}, server: &dns.Server{}}
			got := make(chan string, 1)
			go func() { got <- p.AwaitDNS(t.Context(), &corev1.Pod{}, nil) }()
			for synctest.Wait(); len(got) == 0; synctest.Wait() {
				_, release := n.takePodIPs()
				states := services.Resolve([]services.Service{service()}, nil, nil)
				served := n.publish(states, n.apply(t.Context(), states))
				p.snapshot.Store(&snapshot{dns: served})
				release()
			}
			require.Equal(t, want, <-got, "after %d timeouts", timeouts)
			require.NoError(t, n.dnsRulesErr)
		})
	}
}

func withHost(o Options) Options {
	o.Config, o.Host = config.NewCurrent(config.Default()), hostnet.NewMonitor([]string{"192.0.2.7"}, "")
	return o
}

func TestClusterNodeDoesNotIsolatePods(t *testing.T) {
	p, c := &Proxy{Options: withHost(Options{})}, config.Default()
	p.snapshot.Store(&snapshot{})
	pods := []netip.Prefix{netip.MustParsePrefix("10.9.0.0/24")}
	require.Equal(t, pods, p.access(pods).IsolatedPodNetworks, "a standalone node does by default")
	c.Kubeconfig = "/etc/kubeconfig"
	p.Config.Store(c)
	require.Empty(t, p.access(pods).IsolatedPodNetworks)
}

func TestDNSServerYieldsToAServiceOnItsPort(t *testing.T) {
	server, p := addr("10.96.0.10"), &Proxy{}
	p.snapshot.Store(&snapshot{dns: dnsStatus{address: server}})
	for port, want := range map[int32]netip.Addr{80: server, dns.Port: {}} {
		p.services.Store(&[]services.Service{service(corev1.ServicePort{Protocol: corev1.ProtocolUDP, Port: port})})
		require.Equal(t, want, p.DNSServer(), port)
	}
}
