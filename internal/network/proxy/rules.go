package proxy

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/knftables"

	"nodelet.dev/nodelet/internal/host/hostnet"
	"nodelet.dev/nodelet/internal/host/readlimit"
	"nodelet.dev/nodelet/internal/network"
	"nodelet.dev/nodelet/internal/network/services"
)

// Names in the table.
const (
	chainServices  = "services"
	chainNodePorts = "machine-ports"
	mapServices    = "service-ips"
	mapNodePorts   = "machine-ports"
	setIPs         = "cluster-ips"
	setHairpin     = "hairpin"
)

// hasMasqueradeMark matches connections with network.MasqueradeMark.
const hasMasqueradeMark = "ct mark and " + network.MasqueradeMark + " != 0"

// refusesService matches the reset by which an endpoint refuses a connection to a Service.
const refusesService = "tcp flags & rst != 0 tcp sequence 0 ct status dnat"

// topology is the host configuration on which the rules depend.
type topology struct {
	// bridges are the networks whose pod-to-pod replies bypass netfilter, and so need masquerading.
	bridges []netip.Prefix
	dns     DNSRoute
	access  Access
	// refused are the optional rules that the kernel lacks.
	refused []string
}

// readNetwork finds the bridges of the endpoints. With br_netfilter there are none to masquerade, and clients keep
// their source address.
func readNetwork(states []services.State) topology {
	if readlimit.Text("/proc/sys/net/bridge/bridge-nf-call-iptables") == "1" {
		return topology{}
	}
	var out topology
	for _, p := range currentNetworks() {
		for i := range states {
			podInSubnet := func(e services.Pod) bool { return !e.Spec.HostNetwork && p.Contains(e.Address) }
			endpointInSubnet := func(b services.Endpoint) bool { return p.Contains(b.Address) }
			if slices.ContainsFunc(states[i].Endpoints, podInSubnet) || slices.ContainsFunc(states[i].ManualEndpoints, endpointInSubnet) {
				out.bridges = append(out.bridges, p)
				break
			}
		}
	}
	return out
}

// currentNetworks queries the kernel directly, because hostnet.Monitor may not have seen a pod's new bridge yet.
func currentNetworks() (out []netip.Prefix) {
	for _, p := range hostnet.ReadAddresses().Networks {
		out = append(out, p.Masked())
	}
	slices.SortFunc(out, netip.Prefix.Compare)
	return slices.Compact(out)
}

// write adds the steps that replace the table. If no rules are needed, they only delete it.
func write(tx *knftables.Transaction, states []services.State, n topology) {
	table := &knftables.Table{}
	tx.Add(table) // deleting a missing table would fail
	tx.Delete(table)
	for _, o := range contentsOf(states, n) {
		tx.Add(o)
	}
}

// contentsOf returns the table for the Services, or nothing if they need none.
func contentsOf(states []services.State, n topology) tableContents {
	isolatesPods := len(n.access.IsolatedPodNetworks) > 0
	restrictsAccess := isolatesPods || n.access.ProtectLoopback || len(n.access.ClosedUplinks) > 0
	if !restrictsAccess && !n.dns.Address.IsValid() && !slices.ContainsFunc(states, func(s services.State) bool { return s.HasRules() }) {
		return nil
	}
	tx := &tableContents{}
	tx.Add(&knftables.Table{Comment: new("Services of pods, written by nodelet")})
	tx.Add(&knftables.Set{Name: setIPs, Type: "ipv4_addr"})
	tx.Add(&knftables.Set{Name: setHairpin, Type: "ipv4_addr . ipv4_addr"})
	tx.Add(&knftables.Map{Name: mapServices, Type: "ipv4_addr . inet_proto . inet_service : verdict"})
	hasNodePorts := anyPort(states, func(p services.Port) bool { return len(p.NodePorts) > 0 })
	if hasNodePorts {
		tx.Add(&knftables.Map{Name: mapNodePorts, Type: "inet_proto . inet_service : verdict"})
	}
	writeBase(tx, hasNodePorts, n)
	if anyPort(states, func(p services.Port) bool { return p.HasRemoteEndpoint }) {
		tx.Add(&knftables.Rule{Chain: "nat-postrouting", Rule: "ct status dnat " + hasMasqueradeMark + " masquerade"})
	}
	if n.dns.Address.IsValid() {
		writeDNS(tx, n.dns)
	}
	if isolatesPods {
		n.access.writePodIsolation(tx)
	}
	if len(n.access.ClosedUplinks) > 0 {
		n.access.writeClosedUplinks(tx)
	}
	if n.access.ProtectLoopback {
		writeLoopbackProtection(tx)
	}
	if n.access.APIPort != 0 {
		n.access.writeAPIIsolation(tx)
	}
	hairpin := map[netip.Addr]bool{}
	for i := range states {
		if s := &states[i]; s.HasRules() {
			writeService(tx, s, hairpin)
		}
	}
	writeDelayedRefusals(tx, states)
	return slices.DeleteFunc(*tx, func(o knftables.Object) bool {
		rule, isRule := o.(*knftables.Rule)
		return isRule && slices.Contains(n.refused, rule.Rule)
	})
}

// writeDelayedRefusals makes a connection wait if its endpoint has closed its socket, or has not opened it yet. The kernel refuses
// such a connection by a reset with the sequence number 0, which also deletes the conntrack entry. These rules drop the reset, so the
// client retransmits its SYN, and the rules of that moment choose the endpoint. Polling the sockets instead would always be late.
func writeDelayedRefusals(tx *tableContents, states []services.State) {
	var rules []string
	for i := range states {
		if !states[i].HasRules() || !states[i].DelaysRefusals() {
			continue
		}
		for _, port := range states[i].Ports {
			for _, e := range port.Endpoints {
				rules = append(rules, fmt.Sprintf("ip saddr %s tcp sport %d %s drop", e.Addr(), e.Port(), refusesService))
			}
		}
	}
	if len(rules) > 0 {
		tx.addBaseChain("refusals-prerouting", knftables.FilterType, knftables.PreroutingHook, knftables.FilterPriority, rules...)
		tx.addBaseChain("refusals-output", knftables.FilterType, knftables.OutputHook, knftables.FilterPriority, rules...) // the host network
	}
}

// writeBase adds the base chains.
func writeBase(tx *tableContents, hasNodePorts bool, n topology) {
	tx.Add(&knftables.Chain{Name: chainServices})
	tx.Add(&knftables.Rule{Chain: chainServices, Rule: "ip daddr . meta l4proto . th dport vmap @" + mapServices})
	incoming, outgoing := []string{"jump " + chainServices}, []string{"jump " + chainServices}
	if n.access.RestrictClusterIPs { // untranslated packets are rejected below
		n.access.writeLocalClientChain(tx, chainClusterIPs, "goto "+chainServices)
		incoming = []string{"ip daddr @" + setIPs + " jump " + chainClusterIPs}
	}
	if hasNodePorts {
		// A host process keeps its port, even if it starts listening after the rules were written.
		const toHost, dispatch = "fib daddr type local ip daddr != 127.0.0.0/8", "meta l4proto . th dport vmap @" + mapNodePorts
		tx.Add(&knftables.Chain{Name: chainNodePorts})
		tx.Add(&knftables.Rule{Chain: chainNodePorts, Rule: ruleHostKeepsPort})
		tx.Add(&knftables.Rule{Chain: chainNodePorts, Rule: dispatch})
		incoming = append(incoming, toHost+" jump "+chainNodePorts)
		outgoing = append(outgoing, toHost+" "+dispatch)
	}
	tx.addBaseChain("nat-prerouting", knftables.NATType, knftables.PreroutingHook, knftables.DNATPriority, incoming...)
	tx.addBaseChain("nat-output", knftables.NATType, knftables.OutputHook, knftables.DNATPriority, outgoing...)
	// Hairpin traffic must be masqueraded, so that the reply returns through the host.
	masquerade := []string{"ct status dnat ip saddr . ip daddr @" + setHairpin + " masquerade"}
	for _, p := range n.bridges {
		masquerade = append(masquerade, fmt.Sprintf("ct status dnat ip saddr %s ip daddr %s masquerade", p, p))
	}
	tx.addBaseChain("nat-postrouting", knftables.NATType, knftables.PostroutingHook, knftables.SNATPriority, masquerade...)
	// Reject untranslated packets to a ClusterIP, so that clients fail fast.
	reject := []string{"ip daddr @" + setIPs + " reject"}
	if n.dns.Address.IsValid() {
		reject = slices.Insert(reject, 0, fmt.Sprintf("oifname %q %s accept", n.dns.Link, hasMasqueradeMark))
	}
	tx.addBaseChain("filter-forward", knftables.FilterType, knftables.ForwardHook, knftables.FilterPriority, reject...)
	tx.addBaseChain("filter-output", knftables.FilterType, knftables.OutputHook, knftables.FilterPriority, reject...)
}

// writeService adds the chains and elements of one Service.
func writeService(tx *tableContents, s *services.State, hairpin map[netip.Addr]bool) {
	tx.Add(&knftables.Element{Set: setIPs, Key: []string{s.Spec.ClusterIP}})
	for i := range s.Ports {
		p := &s.Ports[i]
		protocol := strings.ToLower(string(p.Protocol))
		verdict := "drop" // the client retransmits
		if len(p.Endpoints) > 0 {
			writePort(tx, s, p)
			verdict = "goto " + portChain(s, p)
		} else if !s.AwaitingEndpoints {
			continue
		}
		tx.Add(&knftables.Element{
			Map: mapServices, Key: []string{s.Spec.ClusterIP, protocol, strconv.Itoa(int(p.Port))},
			Value: []string{verdict},
		})
		for _, port := range p.NodePorts {
			tx.Add(&knftables.Element{Map: mapNodePorts, Key: []string{protocol, strconv.Itoa(int(port))}, Value: []string{verdict}})
		}
		for _, t := range p.Endpoints {
			if ip := t.Addr(); !hairpin[ip] {
				hairpin[ip] = true
				tx.Add(&knftables.Element{Set: setHairpin, Key: []string{ip.String(), ip.String()}})
			}
		}
	}
}

func portChain(s *services.State, p *services.Port) string {
	return fmt.Sprintf("service/%s/%s/%s/%d", s.Namespace, s.Name, strings.ToLower(string(p.Protocol)), p.Port)
}

// writePort adds the chain that chooses among the endpoints of a port.
func writePort(tx *tableContents, s *services.State, p *services.Port) {
	chain := portChain(s, p)
	tx.Add(&knftables.Chain{Name: chain})
	if p.HasRemoteEndpoint {
		tx.Add(&knftables.Rule{Chain: chain, Rule: "ct mark set ct mark or " + network.MasqueradeMark})
	}
	if s.Spec.SessionAffinity == corev1.ServiceAffinityClientIP {
		writeAffinity(tx, s, p)
		return
	}
	tx.Add(&knftables.Rule{Chain: chain, Rule: dnat(p, p.Endpoints...)})
	if len(p.Endpoints) > 1 {
		// During an update, a packet can still run the old rule after the kernel has emptied its map.
		tx.Add(&knftables.Rule{Chain: chain, Rule: dnat(p, p.Endpoints[0])})
	}
}

// dnat returns the rule that sends a connection to a random one of the endpoints.
func dnat(p *services.Port, endpoints ...netip.AddrPort) string {
	rule := "meta l4proto " + strings.ToLower(string(p.Protocol)) + " dnat to "
	if len(endpoints) == 1 {
		return rule + endpoints[0].String()
	}
	choices := make([]string, len(endpoints))
	for i, t := range endpoints {
		choices[i] = fmt.Sprintf("%d : %s . %d", i, t.Addr(), t.Port())
	}
	return fmt.Sprintf("%snumgen random mod %d map { %s }", rule, len(endpoints), strings.Join(choices, ", "))
}

func anyPort(states []services.State, is func(services.Port) bool) bool {
	return slices.ContainsFunc(states, func(s services.State) bool { return slices.ContainsFunc(s.Ports, is) })
}
