package preflight

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/network"
	"nodelet.dev/nodelet/internal/network/reach"
)

func TestUFWBypassIsAnnounced(t *testing.T) {
	sideEffect := func(rules network.Rules) string {
		f := firewalls{bridge: "cni0", iptables: []iptablesFilter{{"iptables", rules}}}
		return blockedResult(reach.Report{Blocked: []reach.Path{reach.Outbound, reach.Inbound}}, f).SideEffect
	}
	require.Contains(t, sideEffect(network.Rules{"FORWARD": {"DROP"}, "ufw-before-input": {"-i lo -j ACCEPT"}}), "will bypass ufw")
	require.Empty(t, sideEffect(network.Rules{"FORWARD": {"DROP"}}))
}

func TestPublishedPorts(t *testing.T) {
	require.Equal(t, []publishedPort{{"tcp", "5432", "80", ""}}, hostPorts(network.Rules{
		"CNI-DN-1": {
			"-s 10.88.0.0/24 -p tcp -m tcp --dport 5432 -j CNI-HOSTPORT-SETMARK",
			"-p tcp -m tcp --dport 5432 -j DNAT --to-destination 10.88.0.2:80",
			"-d 127.0.0.1/32 -p tcp -m tcp --dport 81 -j DNAT --to-destination 10.88.0.2:81",
		},
		"DOCKER": {"-p tcp -m tcp --dport 82 -j DNAT --to-destination 172.17.0.2:82"},
	}))
	want := []publishedPort{{"tcp", "80", "8080", ""}, {"tcp", "31000", "8080", "shop/web"}, {"udp", "30053", "5353", ""}}
	require.Equal(t, want, servicePorts(`table ip nodelet {
	map service-ips {
		elements = { 10.96.0.10 . tcp . 80 : goto service/shop/web/tcp/80 }
	}
	map machine-ports {
		elements = { tcp . 80 : goto service/shop/web/tcp/80,
			     tcp . 81 : drop,
			     tcp . 31000 : goto service/shop/web/tcp/80,
			     udp . 30053 : goto service/shop/dns/udp/53 }
	}
	chain service/shop/web/tcp/80 {
		meta l4proto tcp dnat ip to numgen random mod 2 map { 0 : 10.9.0.2 . 8080, 1 : 10.9.0.3 . 8080 }
	}
	chain service/shop/dns/udp/53 {
		meta l4proto udp dnat to 10.9.0.4:5353
	}
}`))
}

func TestPortsThatUFWAppearsToDeny(t *testing.T) {
	const port = "-p tcp -m tcp --dport 5432 -j "
	for name, c := range map[string]struct {
		policy, input, forward string
		listed                 bool
	}{
		"denied":                 {"ACCEPT", port + "DROP", "", true},
		"rejected in a range":    {"ACCEPT", "-p tcp -m multiport --dports 22,5000:6000 -j REJECT --reject-with tcp-reset", "", true},
		"denied by default":      {"DROP", "-i nodelet0 -j ACCEPT", "-i nodelet0 -j ACCEPT", true},
		"allowed for one source": {"DROP", "-s 192.0.2.0/24 " + port + "ACCEPT", "", true},
		"allowed first":          {"DROP", port + "ACCEPT\n" + port + "DROP", "", false},
		"limited":                {"DROP", port + "ufw-user-limit-accept", "", false},
		"another protocol":       {"ACCEPT", "-p udp -m udp --dport 5432 -j DROP", "", false},
		"one source is banned":   {"ACCEPT", "-s 192.0.2.1/32 -j DROP", "", false},
		"closed by a route rule": {"DROP", "", "-i eth0 -o nodelet0 -p tcp -m tcp --dport 80 -j DROP", false},
		"route rule, wrong port": {"DROP", "", port + "DROP", true},
	} {
		filter := network.Rules{"INPUT": {c.policy}, "ufw-user-input": strings.Split(c.input, "\n"), "ufw-user-forward": {c.forward}}
		results := ufwResults(filter, []publishedPort{{"tcp", "5432", "80", ""}})
		if !c.listed {
			require.Empty(t, results, name)
			continue
		}
		require.Len(t, results, 1, name)
		require.Contains(t, lines(results[0])[0], "warn ufw: published ports are open, although ufw appears to deny them: 5432/tcp (pod port 80)", name)
	}
}

func TestUFWAdviceForANodePortKeepsTheSiteOpen(t *testing.T) {
	site, spare, other := publishedPort{"tcp", "80", "8080", ""}, publishedPort{"tcp", "31000", "8080", "shop/web"}, publishedPort{"tcp", "5432", "5432", ""}
	fix := func(ports ...publishedPort) string {
		results := ufwResults(network.Rules{"INPUT": {"DROP"}, "ufw-user-input": {"-p tcp -m tcp --dport 80 -j ACCEPT"}}, ports)
		require.Len(t, results, 1)
		return results[0].Fix
	}
	const setting = "LoadBalancer shop/web, set allocateLoadBalancerNodePorts: false"
	require.Contains(t, fix(site, spare), setting)
	require.NotContains(t, fix(site, spare), "route deny")
	require.Regexp(t, setting+".*ufw route deny", fix(site, spare, other))
	require.NotContains(t, fix(site, other), "allocateLoadBalancerNodePorts")
}

// FuzzFirewallListings checks that the parsers invent no port, and that no later rule overrides a denial.
func FuzzFirewallListings(f *testing.F) {
	f.Add("-p tcp -m tcp --dport 5432 -j DNAT --to-destination 10.88.0.2:80")
	f.Add("-p tcp -m multiport --dports 22,5000:6000 -j REJECT")
	f.Add("{ udp . 30053 : goto service/shop/dns/udp/53 } chain service/shop/dns/udp/53 { dnat to 10.9.0.4:5353 }")
	f.Fuzz(func(t *testing.T, text string) {
		for _, p := range append(hostPorts(network.Rules{"CNI-DN-1": {text}}), servicePorts(text)...) {
			require.Contains(t, text, p.protocol)
			require.Contains(t, text, p.port)
			require.Contains(t, text, p.target)
		}
		if ufwDenies([]string{text}, "tcp", "5432", false) {
			require.True(t, ufwDenies([]string{text, "-j ACCEPT"}, "tcp", "5432", false))
		}
	})
}
