package proxy

import (
	"net/netip"
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host/hostnet"
	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/podsync/cache"
	"nodelet.dev/nodelet/internal/telemetry/events"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/unshare"
)

func (l *testNetwork) shell(ns netns.NsHandle, script string) {
	l.t.Helper()
	unshare.InNetwork(l.t, ns, func() {
		out, err := exec.CommandContext(l.t.Context(), "sh", "-ec", script).CombinedOutput()
		require.NoError(l.t, err, "%s: %s", script, out)
	})
}

// addNetwork connects the node to a /24 with one server, whose address ends in 2.
func (l *testNetwork) addNetwork(name, prefix string) peer {
	l.t.Helper()
	p := l.addPeer(name, prefix+".2", prefix+".1", nil)
	l.addAddress(name, prefix+".1/24")
	l.serve(p.ns, name, "tcp", 80)
	return p
}

// closeUplinks applies the rules of a node with blockUplinkRouting and pods.
func (l *testNetwork) closeUplinks(routedAccess string, states ...services.State) {
	l.t.Helper()
	p, c := &Proxy{Options: withHost(Options{})}, config.Default()
	c.RoutedAccess, p.closedUplinks = routedAccess, p.Host.Addresses().Uplinks
	p.Config.Store(c)
	p.snapshot.Store(&snapshot{})
	table := NewTable("nodelet")
	table.SetAccess(p.access([]netip.Prefix{netip.MustParsePrefix("10.9.0.0/24")}))
	require.NoError(l.t, table.Apply(l.t.Context(), states))
}

func TestRealClosedUplink(t *testing.T) {
	needs.Isolation(t)
	l := newTestNetwork(t)
	guest, vpn, modem := l.addNetwork("virbr0", "10.1.0"), l.addNetwork("wg0", "10.2.0"), l.addNetwork("wwan0", "10.3.0")
	l.addNetwork("docker0", "10.4.0")
	l.shell(l.node, "ip route add default via 10.3.0.2 metric 100")
	l.nft(`table ip others {
	chain pre { type nat hook prerouting priority -100; tcp dport 8080 dnat to 10.4.0.2:80; tcp dport 8081 dnat to 10.9.0.2:80; }
	chain post { type nat hook postrouting priority 100; ip saddr 10.1.0.0/24 oifname "client" masquerade; }
}`)
	l.serve(l.client.ns, "internet", "tcp", 80)
	l.serve(l.a.ns, "pod", "tcp", 80)
	l.serve(l.node, "host", "tcp", 22)
	require.Regexp(t, "^virbr0 ", l.request(l.client.ns, "10.1.0.2:80"), "without the rules")
	s := service(corev1.ServicePort{Protocol: corev1.ProtocolTCP, Port: 88, NodePort: 30080, TargetPort: intstr.FromInt32(80)})
	states := services.Resolve([]services.Service{s}, []services.Pod{podAt("a", l.a.ip)}, nil)
	l.closeUplinks(config.RoutedNone, states...)
	for name, tt := range map[string]struct {
		from     netns.NsHandle
		to, want string
	}{
		"uplink to a guest":        {l.client.ns, "10.1.0.2:80", "timeout"},
		"uplink to another uplink": {l.client.ns, "10.3.0.2:80", "timeout"},
		"second uplink to the VPN": {modem.ns, "10.2.0.2:80", "timeout"},
		"uplink to a pod":          {l.client.ns, "10.9.0.2:80", "timeout|refused"},
		"Docker's published port":  {l.client.ns, "192.0.2.1:8080", "^docker0 "},
		"host port":                {l.client.ns, "192.0.2.1:8081", "^pod "},
		"node port":                {modem.ns, "10.3.0.1:30080", "^pod "},
		"LoadBalancer":             {l.client.ns, "192.0.2.1:88", "^pod "},
		"the host's port":          {l.client.ns, "192.0.2.1:22", "^host "},
		"NAT guest to the uplink":  {guest.ns, "192.0.2.2:80", "^internet 192.0.2.1$"},
		"VPN client to the uplink": {vpn.ns, "192.0.2.2:80", "^internet 10.2.0.2$"},
		"VPN client to a guest":    {vpn.ns, "10.1.0.2:80", "^virbr0 "},
		"pod to the uplink":        {l.a.ns, "192.0.2.2:80", "^internet "},
		"pod to a guest":           {l.a.ns, "10.1.0.2:80", "^virbr0 "},
		"host to a pod":            {l.node, "10.9.0.2:80", "^pod "},
	} {
		require.Regexp(t, tt.want, l.request(tt.from, tt.to), name)
	}

	l.closeUplinks(config.RoutedAll, states...)
	require.Regexp(t, "^pod ", l.request(l.client.ns, "10.9.0.2:80"))
	require.Regexp(t, "^pod ", l.request(l.client.ns, "10.96.0.10:88"))
	require.Contains(t, l.request(l.client.ns, "10.4.0.2:80"), "timeout", "routedAccess opens only pods")
}

// The guests on the bridge of an uplink are not routed, although br_netfilter shows their frames to the forward hook.
func TestRealClosedUplinkKeepsBridging(t *testing.T) {
	needs.Isolation(t)
	l := newTestNetwork(t)
	bridge := &netlink.Bridge{Name: "br0"}
	require.NoError(t, netlink.LinkAdd(bridge))
	l.addAddress("br0", "10.1.0.1/24")
	if os.WriteFile("/proc/sys/net/bridge/bridge-nf-call-iptables", []byte("1"), 0o600) != nil {
		needs.Missing(t, "the kernel has no module br_netfilter")
	}
	router, guest := l.addPeer("lan", "10.1.0.2", "10.1.0.1", bridge), l.addPeer("vm", "10.1.0.3", "10.1.0.2", bridge)
	l.shell(l.node, "ip route replace default via 10.1.0.2")
	l.serve(guest.ns, "guest", "tcp", 80)
	l.closeUplinks(config.RoutedNone)
	require.Regexp(t, "^guest ", l.request(router.ns, "10.1.0.3:80"))
}

func TestRealClosedUplinkWithoutIPsec(t *testing.T) {
	needs.Isolation(t)
	l := newTestNetwork(t)
	withoutExpression(t, "ipsec")
	l.addNetwork("private", "10.1.0")
	l.closeUplinks(config.RoutedNone)
	require.Contains(t, l.request(l.client.ns, "10.1.0.2:80"), "timeout")
}

// Each step starts a new agent without pods and Services, so it also shows what a restart remembers.
func TestRealClosedUplinksFollowTheRoutes(t *testing.T) {
	needs.Isolation(t)
	l, db := newTestNetwork(t), newFixture(t).store
	for name, prefix := range map[string]string{"eth1": "10.1.0", "wg0": "10.2.0", "docker0": "10.3.0"} {
		l.addNetwork(name, prefix)
	}
	for _, step := range []struct {
		script, kubeconfig string
		unset              bool
		want               []string
	}{
		{script: "ip route flush default"},
		{script: "ip route add default via 192.0.2.2", want: []string{"client"}},
		{script: "ip route flush default; nft flush ruleset", want: []string{"client"}},
		{script: "ip route add default dev eth1", want: []string{"eth1"}},
		{script: "ip route replace default nexthop via 10.1.0.2 nexthop via 192.0.2.2", want: []string{"client", "eth1"}},
		{script: "ip route replace default via 192.0.2.2; ip route add default dev wg0 table 7", want: []string{"client"}},
		{script: "ip route add default via 10.3.0.2 table 8; ip route add unreachable default metric 9", want: []string{"client"}},
		{script: "ip route add default via 10.1.0.2 table 9", want: []string{"client", "eth1"}},
		{kubeconfig: "/etc/kubeconfig"},
		{want: []string{"client", "eth1"}},
		{unset: true},
	} {
		l.shell(l.node, step.script)
		c, table := config.Default(), NewTable("nodelet")
		c.BlockUplinkRouting, c.Kubeconfig = !step.unset, step.kubeconfig
		p := New(Options{
			DisabledReason: "off", Config: config.NewCurrent(c), Host: hostnet.NewMonitor(nil, ""), Pods: cache.New(), Store: db,
			Events: events.NewLog("nodelet", "edge"), Rules: table,
		})
		had, err := db.Meta(mayHaveRulesKey)
		require.NoError(t, err)
		agent := &loop{Proxy: p, nameserver: newNameserver(p), mayHaveRules: len(had) > 0}
		agent.loadUplinks()
		agent.sync(t.Context())
		agent.shutdown(t.Context())
		require.Equal(t, step.want, table.access.ClosedUplinks, step)
		err = exec.CommandContext(t.Context(), "nft", "list", "chain", "ip", "nodelet", "uplinks-forward").Run()
		require.Equal(t, step.want != nil, err == nil, step)
	}
}
