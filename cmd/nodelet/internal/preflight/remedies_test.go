package preflight

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/network"
	"nodelet.dev/nodelet/internal/network/reach"
)

func TestBlockedResult(t *testing.T) {
	filter := func(rules network.Rules) []iptablesFilter { return []iptablesFilter{{"iptables", rules}} }
	ufw := filter(network.Rules{"INPUT": {"DROP"}, "FORWARD": {"DROP"}, "ufw-before-input": {"-i lo -j ACCEPT"}})
	blocked := func(paths ...reach.Path) reach.Report { return reach.Report{Blocked: paths} }
	for name, c := range map[string]struct {
		firewalls firewalls
		report    reach.Report
		want      string
		changes   int
	}{
		"firewalld": {
			firewalls{firewalld: true},
			blocked(reach.DNS, reach.Host),
			"fail firewall: firewalld blocks packets from pods to the DNS server, the host | " +
				"firewall-cmd --permanent --zone=trusted --change-interface=cni0 && firewall-cmd --zone=trusted --change-interface=cni0", 2,
		},
		"ufw": {
			firewalls{iptables: ufw},
			blocked(reach.Outbound, reach.Host),
			"fail firewall: ufw blocks packets from pods to other networks, the host | ufw route allow in on cni0 && ufw allow in on cni0", 2,
		},
		"published ports behind ufw": {
			firewalls{iptables: ufw, systemd: true},
			blocked(reach.Inbound),
			"warn firewall: ufw blocks packets from outside to node ports and host ports | iptables -A FORWARD -o cni0 -m conntrack", 1,
		},
		"a rule behind a jump": {
			firewalls{iptables: filter(network.Rules{"FORWARD": {"ACCEPT", "-j own"}, "own": {"-j REJECT --reject-with icmp-host-prohibited"}})},
			blocked(reach.ClusterIP), "fail firewall: a rule in the FORWARD chain of iptables blocks packets from pods to ClusterIPs | iptables -I", 0,
		},
		"nftables behind a firewalld that trusts pods": {
			firewalls{firewalld: true, zone: "trusted", chains: []nftChain{{"inet", "filter", "in", hookInput}, {"inet", "other", "fwd", hookForward}}},
			blocked(reach.Host), "warn firewall: the nftables table inet filter blocks packets from pods to the host | nft insert rule inet filter in iifname cni0 accept #", 0,
		},
		"ufw denies outgoing packets": {
			firewalls{firewalld: true, iptables: filter(network.Rules{"OUTPUT": {"DROP"}, "ufw-before-input": {"-i lo -j ACCEPT"}})},
			blocked(reach.Probe), "fail firewall: ufw blocks packets from the host to pods | ufw allow out on cni0", 1,
		},
		"the OUTPUT policy": {
			firewalls{systemd: true, iptables: filter(network.Rules{"OUTPUT": {"DROP"}})},
			blocked(reach.Probe), "policy DROP blocks packets from the host to pods | iptables -A OUTPUT -o cni0 -j ACCEPT #", 0,
		},
		"an output chain": {
			firewalls{chains: []nftChain{{"inet", "own", "in", hookInput}, {"inet", "own", "out", hookOutput}}},
			blocked(reach.Probe), "| nft insert rule inet own out oifname cni0 accept #", 0,
		},
		"replies to probes": {
			firewalls{chains: []nftChain{{"inet", "own", "in", hookInput}}},
			blocked(reach.Probe, reach.Host), "and from the host to pods | nft insert rule inet own in iifname cni0 accept #", 0,
		},
		"only DNS is allowed": {
			firewalls{},
			reach.Report{Open: []reach.Path{reach.DNS}, Blocked: []reach.Path{reach.Outbound}},
			"warn pod traffic: an unknown filter blocks packets from pods to other networks | allow the pod network", 0,
		},
	} {
		t.Run(name, func(t *testing.T) {
			c.firewalls.bridge = "cni0"
			result := blockedResult(c.report, c.firewalls)
			require.Contains(t, lines(result)[0], c.want)
			require.Len(t, result.Changes, c.changes)

			c.firewalls.bridge = ""
			result = blockedResult(c.report, c.firewalls)
			require.Equal(t, manualFirewallFix, result.Fix)
			require.Empty(t, result.Changes)
		})
	}
}
