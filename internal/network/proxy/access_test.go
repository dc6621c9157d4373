package proxy

import (
	"net/netip"
	"os"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/network"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/unshare"
)

func TestWhichNodesProtectLoopback(t *testing.T) {
	pods := []netip.Prefix{netip.MustParsePrefix("10.9.0.0/24")}
	for name, tt := range map[string]struct {
		routedAccess, kubeconfig, disabledReason, otherProxy string
		pods                                                 []netip.Prefix
		want                                                 bool
	}{
		"default":                {routedAccess: config.Default().RoutedAccess, pods: pods, want: true},
		"pods are open":          {routedAccess: config.RoutedPods, pods: pods, want: true},
		"all routes are open":    {routedAccess: config.RoutedAll, pods: pods, want: true},
		"isolated, Services off": {routedAccess: config.RoutedNone, disabledReason: "off", pods: pods, want: true},
		"no rules are wanted":    {routedAccess: config.RoutedPods, disabledReason: "off", pods: pods},
		"no pods":                {routedAccess: config.RoutedNone},
		"cluster":                {routedAccess: config.RoutedNone, kubeconfig: "/etc/kubeconfig", pods: pods},
		"beside kube-proxy":      {routedAccess: config.RoutedNone, otherProxy: "kube-proxy", pods: pods},
	} {
		p, c := &Proxy{Options: withHost(Options{DisabledReason: tt.disabledReason})}, config.Default()
		c.RoutedAccess, c.Kubeconfig = tt.routedAccess, tt.kubeconfig
		p.Config.Store(c)
		p.snapshot.Store(&snapshot{otherProxy: network.OtherProxy{Name: tt.otherProxy}})
		require.Equal(t, tt.want, len(contentsOf(nil, topology{access: p.access(tt.pods)})) > 0, name)
		require.Equal(t, tt.want, p.access(tt.pods).ProtectLoopback, name)
	}
}

func TestPodNeedsRulesWithoutServicesAndDNS(t *testing.T) {
	for _, tt := range []struct {
		disabledReason, routedAccess string
		want                         bool
	}{
		{"", config.RoutedPods, true},
		{"Services are off", config.Default().RoutedAccess, true},
		{"Services are off", config.RoutedPods, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := newFixture(t)
			b.disabledReason, b.config.RoutedAccess = tt.disabledReason, tt.routedAccess
			defer b.start()()
			synctest.Wait()
			b.setPodStatus("a", corev1.ConditionTrue, nil)
			synctest.Wait()
			require.Equal(t, tt.want, b.rules.applied > 0, tt)
		})
	}
}

// loopbackHostPort is what the portmap plug-in writes for a host port on 127.0.0.1.
const loopbackHostPort = `table ip portmap {
	chain ports { ip daddr 127.0.0.1 tcp dport 8080 dnat to 10.9.0.2:80; }
	chain pre { type nat hook prerouting priority -100; jump ports; }
	chain out { type nat hook output priority -100; jump ports; }
	chain post { type nat hook postrouting priority 100; ip saddr 127.0.0.1 ip daddr 10.9.0.2 masquerade; }
}`

// routeLoopbackToNode makes a peer send its packets for 127.0.0.1 to the node.
func (l *testNetwork) routeLoopbackToNode(p peer, gateway string) {
	l.t.Helper()
	unshare.InNetwork(l.t, p.ns, func() {
		lo, err := netlink.LinkByName("lo")
		require.NoError(l.t, err)
		own, err := netlink.ParseAddr("127.0.0.1/8")
		require.NoError(l.t, err)
		require.NoError(l.t, netlink.AddrDel(lo, own))
		require.NoError(l.t, os.WriteFile("/proc/sys/net/ipv4/conf/all/route_localnet", []byte("1"), 0o600))
		require.NoError(l.t, netlink.RouteAdd(&netlink.Route{Dst: netlink.NewIPNet(own.IP), Gw: addr(gateway).AsSlice()}))
	})
}

func TestRealLoopbackIsPrivate(t *testing.T) {
	needs.Isolation(t)
	const sysctl = "/proc/sys/net/bridge/bridge-nf-call-iptables"
	for _, filter := range []string{"1", "0"} {
		t.Run("bridge-nf-call-iptables="+filter, func(t *testing.T) {
			l := newTestNetwork(t)
			if _, err := os.Stat(sysctl); err == nil {
				require.NoError(t, os.WriteFile(sysctl, []byte(filter), 0o600))
			} else if filter == "1" {
				needs.Missing(t, "the kernel has no module br_netfilter")
			}
			l.nft(loopbackHostPort)
			require.NoError(t, os.WriteFile("/proc/sys/net/ipv4/conf/pods/route_localnet", []byte("1"), 0o600))
			l.serve(l.a.ns, "pod", "tcp", 80)
			l.serve(l.node, "host", "tcp", 22)
			l.routeLoopbackToNode(l.client, "192.0.2.1")
			l.routeLoopbackToNode(l.b, "10.9.0.1")
			require.Regexp(t, "^pod ", l.request(l.client.ns, "127.0.0.1:8080"), "without the rule")
			require.Regexp(t, "^host ", l.request(l.b.ns, "127.0.0.1:22"), "without the rule")

			table := NewTable("nodelet")
			table.SetAccess(Access{ProtectLoopback: true})
			require.NoError(t, table.Apply(t.Context(), nil))
			require.Contains(t, l.request(l.client.ns, "127.0.0.1:8080"), "timeout")
			require.Contains(t, l.request(l.b.ns, "127.0.0.1:22"), "timeout")
			require.Regexp(t, "^pod ", l.request(l.node, "127.0.0.1:8080"))
			require.Regexp(t, "^host ", l.request(l.node, "127.0.0.1:22"))
			require.Regexp(t, "^host ", l.request(l.b.ns, "10.9.0.1:22"))

			l.nft("add rule ip portmap pre tcp dport 2222 dnat to 127.0.0.1:22")
			require.Regexp(t, "^host ", l.request(l.b.ns, "10.9.0.1:2222"), "an administrator's own translation to 127.0.0.1")
		})
	}
}

// In WSL2's mirrored network, the packets of Windows for 127.0.0.1 arrive on loopback0.
func TestRealLoopbackIsOpenToWindows(t *testing.T) {
	needs.Isolation(t)
	for name, isOpen := range map[string]bool{"loopback0": true, "loopback01": false, "loopback1": false} {
		t.Run(name, func(t *testing.T) {
			l := newTestNetwork(t)
			windows := l.addPeer(name, "169.254.73.154", "169.254.73.153", nil)
			l.addAddress(name, "169.254.73.153/24")
			require.NoError(t, os.WriteFile("/proc/sys/net/ipv4/conf/"+name+"/route_localnet", []byte("1"), 0o600))
			l.nft(loopbackHostPort)
			l.serve(l.a.ns, "pod", "tcp", 80)
			l.serve(l.node, "host", "tcp", 22)
			l.routeLoopbackToNode(windows, "169.254.73.153")

			table := NewTable("nodelet")
			table.SetAccess(Access{ProtectLoopback: true})
			require.NoError(t, table.Apply(t.Context(), nil))
			for address, want := range map[string]string{"127.0.0.1:22": "^host ", "127.0.0.1:8080": "^pod "} {
				if !isOpen {
					want = "timeout"
				}
				require.Regexp(t, want, l.request(windows.ns, address))
			}
		})
	}
}
