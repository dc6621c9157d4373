package proxy

import (
	"fmt"
	"net/netip"

	"sigs.k8s.io/knftables"

	"nodelet.dev/nodelet/internal/network"
	"nodelet.dev/nodelet/internal/network/dns"
)

const (
	chainDNSClients = "dns-clients"
	chainDNSPods    = "dns-pods"
	// dnsPriority runs after Service DNAT, nodelet's or kube-proxy's, so a Service with the DNS address takes
	// precedence.
	dnsPriority = knftables.DNATPriority + "+10"
)

// DNSRoute describes how queries reach the DNS server, or a fallback resolver while it is down. The zero value needs no
// rules.
type DNSRoute struct {
	Address netip.Addr
	// Link is the name of the server's interface, and LinkIndex changes when that is created again.
	Link      string
	LinkIndex int
	// Fallback receives the queries while the interface does not exist. If it is invalid, they are refused.
	Fallback netip.Addr
	// Clients are the addresses of pods.
	Clients []netip.Prefix
}

// writeDNS marks and masquerades DNS queries from pods and from the host. Unmarked queries are rejected like any packet
// to an unused Service port. The kernel deletes masqueraded conntrack entries when their interface is removed, so even
// a client that reuses its socket switches to the fallback resolver.
func writeDNS(tx *tableContents, r DNSRoute) {
	query := fmt.Sprintf("ip daddr %s meta l4proto { tcp, udp } th dport %d", r.Address, dns.Port)
	mark := "ct mark set ct mark or " + network.MasqueradeMark
	tx.Add(&knftables.Element{Set: setIPs, Key: []string{r.Address.String()}})
	tx.Add(&knftables.Chain{Name: chainDNSPods})
	tx.Add(&knftables.Rule{Chain: chainDNSPods, Rule: mark})
	output := []string{query + " " + mark}
	if r.Fallback.IsValid() {
		fallback := fmt.Sprintf("oifname != %q dnat to %s", r.Link, r.Fallback)
		tx.Add(&knftables.Rule{Chain: chainDNSPods, Rule: "fib daddr " + fallback})
		output = append(output, query+" "+fallback)
	}
	Access{LocalNetworks: r.Clients}.writeLocalClientChain(tx, chainDNSClients, "goto "+chainDNSPods)
	tx.addBaseChain("dns-prerouting", knftables.NATType, knftables.PreroutingHook, dnsPriority, query+" jump "+chainDNSClients)
	tx.addBaseChain("dns-output", knftables.NATType, knftables.OutputHook, dnsPriority, output...)
	tx.Add(&knftables.Rule{Chain: "nat-postrouting", Rule: fmt.Sprintf("%s ct original ip daddr %s masquerade", hasMasqueradeMark, r.Address)})
}
