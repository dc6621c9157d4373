package proxy

import (
	"fmt"
	"net/netip"
	"slices"
	"sync"

	"sigs.k8s.io/knftables"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host/hostnet"
)

const (
	chainClusterIPs = "cluster-ip-clients"
	chainPodClients = "pod-clients"
)

// Access restricts the traffic that other hosts route to this node. The zero value restricts nothing.
type Access struct {
	// LocalNetworks are the addresses of the pods and other containers on this node.
	LocalNetworks []netip.Prefix
	// RestrictClusterIPs makes ClusterIPs reachable only from LocalNetworks and the node itself.
	RestrictClusterIPs bool
	// IsolatedPodNetworks are the pod CIDRs that other hosts can reach only through node ports and host ports.
	IsolatedPodNetworks []netip.Prefix
	// ClosedUplinks are the interfaces from which no new connection is routed to another network, except to OpenPodNetworks.
	ClosedUplinks   []string
	OpenPodNetworks []netip.Prefix
	// APIPort, if set, is a TCP port that is reachable only from LocalNetworks and the node itself.
	APIPort int32
	// ProtectLoopback makes 127.0.0.0/8 unreachable from other hosts and from pods.
	ProtectLoopback bool
	// SkipReversePathCheck omits the reverse path check, for a kernel without nft_fib.
	SkipReversePathCheck bool
}

func (p *Proxy) isolatesPods() bool { return p.Config.Load().IsolatesPods() }

// restrictsAccess reports whether pods need rules even without Services and DNS, at least to protect the loopback addresses. That is
// so on a standalone node, unless its configuration asks for no rules at all.
func (p *Proxy) restrictsAccess() bool {
	return p.isolatesPods() || p.DisabledReason == "" && !p.Config.Load().JoinsCluster()
}

// tracksPods reports whether the rules depend on the addresses of all pods.
func (p *Proxy) tracksPods() bool {
	return p.Rules != nil && (p.DNS.Serve || p.restrictsAccess() || len(*p.services.Load()) > 0)
}

// access applies the settings routedAccess and blockUplinkRouting to the networks of the pods.
func (p *Proxy) access(pods []netip.Prefix) Access {
	a := Access{LocalNetworks: slices.Clone(pods), RestrictClusterIPs: p.Config.Load().RoutedAccess != config.RoutedAll, APIPort: p.APIPort}
	for _, n := range p.Host.Addresses().ContainerNetworks {
		if !contains(a.LocalNetworks, n.Addr()) {
			a.LocalNetworks = append(a.LocalNetworks, n.Masked())
		}
	}
	a.ClosedUplinks = p.closedUplinks
	if !p.isolatesPods() {
		a.OpenPodNetworks = pods
	}
	if len(pods) == 0 || !p.restrictsAccess() || p.snapshot.Load().otherProxy.Exists() {
		return a
	}
	a.ProtectLoopback = true
	if p.isolatesPods() {
		a.IsolatedPodNetworks = pods
	}
	return a
}

// writeLocalClientChain adds a chain that applies a verdict to the packets of local clients.
func (a Access) writeLocalClientChain(tx *tableContents, chain, verdict string) {
	if !a.SkipReversePathCheck {
		// The reverse path check excludes other hosts that spoof a pod IP.
		verdict = "fib saddr . iif oif exists " + verdict
	}
	tx.Add(&knftables.Chain{Name: chain})
	for _, p := range a.LocalNetworks {
		tx.Add(&knftables.Rule{Chain: chain, Rule: fmt.Sprintf("ip saddr %s %s", p, verdict)})
	}
}

// writePodIsolation rejects connections from other hosts to pods, except those DNATed by a node port or host port.
func (a Access) writePodIsolation(tx *tableContents) {
	a.writeLocalClientChain(tx, chainPodClients, "accept")
	tx.Add(&knftables.Rule{Chain: chainPodClients, Rule: "ct state invalid drop"}) // rejecting could reset a connection
	tx.Add(&knftables.Rule{Chain: chainPodClients, Rule: "reject"})
	rules := []string{"ct state established,related accept", "ct status dnat accept"}
	for _, p := range a.IsolatedPodNetworks {
		rules = append(rules, fmt.Sprintf("ip daddr %s goto %s", p, chainPodClients))
	}
	tx.addBaseChain("pods-forward", knftables.FilterType, knftables.ForwardHook, knftables.FilterPriority, rules...)
}

// writeLoopbackProtection drops packets for 127.0.0.0/8 that arrive on another interface. The kernel would do that only when it routes
// a packet, which is after a host port on 127.0.0.1 has translated it, and not at all on the pods' bridge, where the portmap plug-in
// sets route_localnet. The rule runs before NAT, so it passes the replies of a pod to a client on 127.0.0.1: they still have the
// masqueraded address.
//
// In the mirrored network of WSL2, Windows shares 127.0.0.1 with the node, and its packets arrive on loopback0.
func writeLoopbackProtection(tx *tableContents) {
	tx.addBaseChain("loopback-prerouting", knftables.FilterType, knftables.PreroutingHook, knftables.RawPriority,
		`ip daddr 127.0.0.0/8 iifname != { "lo", "loopback0" } drop`)
}

// clientNetworks returns the prefixes that cover the pod IPs. A bridge's whole subnet is included, and retained from
// before, so that the rules do not change with each pod. A pod in a subnet shared with other hosts gets a /32.
func clientNetworks(before []netip.Prefix, pods []netip.Addr, node hostnet.Addresses, networks func() []netip.Prefix) []netip.Prefix {
	shared := func(p netip.Prefix) bool {
		return p.Contains(firstIPv4(node.NodeIPs)) || slices.ContainsFunc(node.Conflicts, p.Overlaps)
	}
	out := slices.DeleteFunc(slices.Clone(before), func(p netip.Prefix) bool { return p.IsSingleIP() || shared(p) })
	networks = sync.OnceValue(networks)
	var single []netip.Prefix // kept separate, so that the linear search of out stays short
	for _, ip := range pods {
		if !ip.IsValid() || contains(out, ip) {
			continue
		}
		prefix := netip.PrefixFrom(ip, ip.BitLen())
		for _, p := range networks() {
			if p.Contains(ip) && !shared(p) {
				prefix = p
			}
		}
		if prefix.IsSingleIP() {
			single = append(single, prefix)
		} else {
			out = append(out, prefix)
		}
	}
	out = append(out, single...)
	slices.SortFunc(out, netip.Prefix.Compare)
	return slices.Compact(out)
}
