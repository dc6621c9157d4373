package proxy

import (
	"fmt"
	"maps"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/network/dns"
	"nodelet.dev/nodelet/internal/network/services"
)

// udpFlows deletes stale UDP conntrack entries. The kernel evaluates NAT rules only for the first packet of a flow, so
// a client that keeps sending stays pinned to a deleted pod, or is never DNATed if it started before the rules existed.
type udpFlows struct {
	// endpoints are those of the last successful update.
	endpoints udpEndpoints
	// dirty means that entries may be stale even if the endpoints are unchanged.
	dirty bool
	// dns is the address of the DNS server, if it has rules.
	dns netip.Addr
}

type udpEndpoints map[udpPort]map[netip.AddrPort]bool

// udpPort is a Service port. For a node port the address is the zero value.
type udpPort struct {
	address netip.Addr
	port    uint16
}

func udpEndpointsOf(states []services.State) udpEndpoints {
	next := udpEndpoints{}
	for i := range states {
		s := &states[i]
		ip, err := netip.ParseAddr(s.Spec.ClusterIP)
		if err != nil {
			continue
		}
		for j := range s.Ports {
			p := &s.Ports[j]
			if p.Protocol != corev1.ProtocolUDP {
				continue
			}
			endpoints := map[netip.AddrPort]bool{}
			for _, t := range p.Endpoints {
				endpoints[t] = true
			}
			next[udpPort{ip, uint16(p.Port)}] = endpoints
			for _, port := range p.NodePorts {
				next[udpPort{port: uint16(port)}] = endpoints
			}
		}
	}
	return next
}

// update deletes the stale entries after the rules for states were applied.
func (f *udpFlows) update(states []services.State) error {
	next := udpEndpointsOf(states)
	if len(next)+len(f.endpoints) == 0 && !f.dns.IsValid() || !f.dirty && maps.EqualFunc(next, f.endpoints, maps.Equal) {
		return nil
	}
	f.dirty = true
	addrs, err := netlink.AddrList(nil, unix.AF_INET)
	if err != nil {
		return fmt.Errorf("cannot list the host's addresses: %w", err)
	}
	stale := staleFlows{before: f.endpoints, now: next, dns: f.dns, local: map[netip.Addr]bool{}}
	for _, a := range addrs {
		ip, _ := netip.AddrFromSlice(a.IP.To4())
		stale.local[ip] = !ip.IsLoopback()
	}
	if _, err := netlink.ConntrackDeleteFilters(netlink.ConntrackTable, unix.AF_INET, stale); err != nil {
		return fmt.Errorf("cannot delete conntrack entries: %w", err)
	}
	f.endpoints, f.dirty = next, false
	return nil
}

// staleFlows matches UDP flows to a Service that do not reach one of its endpoints.
type staleFlows struct {
	before, now udpEndpoints
	local       map[netip.Addr]bool // addresses that have node ports
	dns         netip.Addr
}

// MatchConntrackFlow implements netlink.CustomConntrackFilter.
func (f staleFlows) MatchConntrackFlow(flow *netlink.ConntrackFlow) bool {
	if flow.Forward.Protocol != unix.IPPROTO_UDP {
		return false
	}
	to, _ := netip.AddrFromSlice(flow.Forward.DstIP.To4())
	from, _ := netip.AddrFromSlice(flow.Reverse.SrcIP.To4())
	port, endpoint := udpPort{to, flow.Forward.DstPort}, netip.AddrPortFrom(from, flow.Reverse.SrcPort)
	if f.local[to] {
		port.address = netip.Addr{}
	}
	if endpoints, exists := f.now[port]; exists {
		return !endpoints[endpoint]
	}
	if port == (udpPort{f.dns, dns.Port}) && f.dns.IsValid() {
		return !flow.Reverse.DstIP.Equal(dns.HostAddress().AsSlice()) // the flow uses the fallback resolver or predates the rules
	}
	return f.before[port][endpoint] // the port was removed
}
