package policies

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	netutils "k8s.io/utils/net"

	"nodelet.dev/nodelet/internal/pod"
)

// dnsPort is the port of the node's DNS server.
const dnsPort = 53

// Endpoint is one address of a pod on the pod network.
type Endpoint struct {
	Pod     *corev1.Pod
	Address netip.Addr
}

// Rules decide about new connections. A connection must pass both directions.
type Rules struct{ Egress, Ingress Direction }

// Direction has the rules for the connections that pods open, or for those that they accept.
type Direction struct {
	// Isolated are the addresses of the pods that some policy selects, in order. Such a pod has only the Allowed connections.
	Isolated []netip.Addr
	Allowed  []Allowance
}

// Allowance permits connections. An empty Protocol means all protocols, and has no Ports.
type Allowance struct {
	From, To Group
	Protocol corev1.Protocol
	Ports    []PortRange
}

// PortRange includes both ends.
type PortRange struct{ First, Last int32 }

// Group is the addresses that are in one of the Networks, and in none of Except.
type Group struct {
	Networks, Except []netip.Prefix
	// Selector identifies a group of pods, whichever pods it has. It is empty for a group of ipBlocks.
	Selector string
}

// Contains reports whether an address is in the group.
func (g Group) Contains(address netip.Addr) bool {
	has := func(p netip.Prefix) bool { return p.Contains(address) }
	return slices.ContainsFunc(g.Networks, has) && !slices.ContainsFunc(g.Except, has)
}

func (g *Group) add(address netip.Addr) {
	g.Networks = append(g.Networks, netip.PrefixFrom(address, address.BitLen()))
}

// Rules returns the rules for the endpoints, which must be ordered by address. dns is the address of the node's DNS server, if valid.
// Peer selectors match that server like the DNS pods of a cluster, but no policy isolates it.
func (s *Set) Rules(endpoints []Endpoint, dns netip.Addr) (out Rules) {
	r := resolver{Set: s, peers: endpoints}
	if dns.IsValid() {
		r.peers = append(slices.Clip(endpoints), Endpoint{Pod: dnsPod(), Address: dns})
	}
	r.addPolicies(&out, s.Previous, endpoints)
	out.Egress.Isolated, out.Ingress.Isolated = nil, nil // a previous version only permits
	r.addPolicies(&out, s.Policies, endpoints)
	return out
}

func (r resolver) addPolicies(out *Rules, list []Policy, endpoints []Endpoint) {
	for i := range list {
		p := &list[i]
		selected := Group{Selector: p.Key.Namespace + " " + p.Spec.PodSelector.String()}
		for _, e := range endpoints {
			if p.Selects(e.Pod) {
				selected.add(e.Address)
			}
		}
		r.addPolicy(out, p, selected)
	}
}

func (d *Direction) isolate(pods Group) {
	for _, p := range pods.Networks {
		if i, found := slices.BinarySearchFunc(d.Isolated, p.Addr(), netip.Addr.Compare); !found {
			d.Isolated = slices.Insert(d.Isolated, i, p.Addr())
		}
	}
}

func dnsPod() *corev1.Pod {
	return &corev1.Pod{
		Namespace: metav1.NamespaceSystem, Labels: map[string]string{"k8s-app": "kube-dns"},
		Spec: corev1.PodSpec{Containers: []corev1.Container{{Ports: []corev1.ContainerPort{
			{Name: "dns", ContainerPort: dnsPort, Protocol: corev1.ProtocolUDP},
			{Name: "dns-tcp", ContainerPort: dnsPort, Protocol: corev1.ProtocolTCP},
		}}}},
	}
}

// resolver replaces the selectors and port names of rules with addresses and numbers.
type resolver struct {
	*Set
	peers []Endpoint
}

// addPolicy adds the rules of a policy, even for groups without pods, so that a new pod changes only the members of groups.
func (r resolver) addPolicy(out *Rules, p *Policy, selected Group) {
	if p.isolates(networkingv1.PolicyTypeEgress) {
		out.Egress.isolate(selected)
		for _, rule := range p.Spec.Egress {
			for _, to := range r.groups(p.Key.Namespace, rule.To) {
				out.Egress.Allowed = append(out.Egress.Allowed, r.allowances(selected, to, rule.Ports)...)
			}
		}
	}
	if p.isolates(networkingv1.PolicyTypeIngress) {
		out.Ingress.isolate(selected)
		for _, rule := range p.Spec.Ingress {
			for _, from := range r.groups(p.Key.Namespace, rule.From) {
				out.Ingress.Allowed = append(out.Ingress.Allowed, r.allowances(from, selected, rule.Ports)...)
			}
		}
	}
}

// groups returns the peers of a rule: one group for each ipBlock with exceptions, one for the other blocks, and one for all selected pods.
func (r resolver) groups(namespace string, peers []networkingv1.NetworkPolicyPeer) (out []Group) {
	if len(peers) == 0 {
		return []Group{{Networks: prefixes("0.0.0.0/0", "::/0")}}
	}
	var blocks, pods Group
	for _, peer := range peers {
		if peer.IPBlock != nil && len(peer.IPBlock.Except) == 0 {
			blocks.Networks = append(blocks.Networks, prefixes(peer.IPBlock.CIDR)...)
			continue
		} else if peer.IPBlock != nil {
			out = append(out, Group{Networks: prefixes(peer.IPBlock.CIDR), Except: prefixes(peer.IPBlock.Except...)})
			continue
		}
		pods.Selector += namespace + " " + peer.String()
		matches := r.matcherOf(namespace, peer)
		for _, e := range r.peers {
			if matches(e.Pod) {
				pods.add(e.Address)
			}
		}
	}
	slices.SortFunc(pods.Networks, netip.Prefix.Compare)
	pods.Networks = slices.Compact(pods.Networks)
	return slices.DeleteFunc(append(out, blocks, pods), func(g Group) bool { return len(g.Networks) == 0 && g.Selector == "" })
}

// prefixes parses valid CIDRs as the API server does.
func prefixes(cidrs ...string) (out []netip.Prefix) {
	for _, text := range cidrs {
		if _, network, err := netutils.ParseCIDRSloppy(text); err == nil {
			out = append(out, netip.MustParsePrefix(network.String()))
		}
	}
	return out
}

// allowances applies the ports of a rule to a pair of groups.
func (r resolver) allowances(from, to Group, ports []networkingv1.NetworkPolicyPort) (out []Allowance) {
	if len(ports) == 0 {
		return []Allowance{{From: from, To: to}}
	}
	ranges := map[corev1.Protocol][]PortRange{}
	for _, port := range ports {
		if port.Port == nil || port.Port.Type == intstr.Int {
			ranges[*port.Protocol] = append(ranges[*port.Protocol], rangeOf(port))
			continue
		}
		servers := r.serversByNumber(to, port)
		for _, number := range slices.Sorted(maps.Keys(servers)) {
			out = append(out, Allowance{From: from, To: servers[number], Protocol: *port.Protocol, Ports: []PortRange{{number, number}}})
		}
	}
	for _, protocol := range slices.Sorted(maps.Keys(ranges)) {
		out = append(out, Allowance{From: from, To: to, Protocol: protocol, Ports: ranges[protocol]})
	}
	return out
}

// rangeOf returns the numbers of a port that has no name.
func rangeOf(port networkingv1.NetworkPolicyPort) PortRange {
	switch {
	case port.Port == nil:
		return PortRange{0, math.MaxUint16}
	case port.EndPort == nil:
		return PortRange{port.Port.IntVal, port.Port.IntVal}
	}
	return PortRange{port.Port.IntVal, *port.EndPort}
}

// serversByNumber returns the pods of a group that have a named port, by the number that they give it.
func (r resolver) serversByNumber(among Group, port networkingv1.NetworkPolicyPort) map[int32]Group {
	out := map[int32]Group{}
	selector := cmp.Or(among.Selector, fmt.Sprint(among.Networks, among.Except)) + port.String()
	for _, e := range r.peers {
		for _, declared := range portsOf(e.Pod) {
			if covers(port, declared) && among.Contains(e.Address) {
				servers := out[declared.ContainerPort]
				servers.Selector = fmt.Sprint(selector, declared.ContainerPort)
				servers.add(e.Address)
				out[declared.ContainerPort] = servers
			}
		}
	}
	return out
}

func portsOf(p *corev1.Pod) (out []corev1.ContainerPort) {
	for c := range pod.Containers(&p.Spec) {
		out = append(out, c.Ports...)
	}
	return out
}

// covers reports whether the port of a rule includes the port of a container.
func covers(port networkingv1.NetworkPolicyPort, declared corev1.ContainerPort) bool {
	switch {
	case *port.Protocol != cmp.Or(declared.Protocol, corev1.ProtocolTCP):
		return false
	case port.Port != nil && port.Port.Type == intstr.String:
		return port.Port.StrVal == declared.Name
	}
	return rangeOf(port).contains(declared.ContainerPort)
}

func (r PortRange) contains(port int32) bool { return r.First <= port && port <= r.Last }

// Allows reports whether the rules pass a new connection that the machine forwards. A pod always reaches itself.
func (r *Rules) Allows(from netip.Addr, to netip.AddrPort, protocol corev1.Protocol) bool {
	matches := func(a Allowance) bool {
		hasPort := slices.ContainsFunc(a.Ports, func(r PortRange) bool { return r.contains(int32(to.Port())) })
		return (a.Protocol == "" || a.Protocol == protocol && hasPort) && a.From.Contains(from) && a.To.Contains(to.Addr())
	}
	passes := func(d Direction, own netip.Addr) bool {
		return !slices.Contains(d.Isolated, own) || slices.ContainsFunc(d.Allowed, matches)
	}
	return from == to.Addr() || passes(r.Egress, from) && passes(r.Ingress, to.Addr())
}
