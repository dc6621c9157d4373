package hostnet

import (
	"cmp"
	"errors"
	"math"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Addresses describe the host's IP configuration.
type Addresses struct {
	// NodeIPs has at most one address of each family, IPv4 first. Without a network it is 127.0.0.1.
	NodeIPs []string
	// Networks are the host's IPv4 addresses with their prefix lengths, except loopback and point-to-point ones.
	Networks []netip.Prefix
	// ContainerNetworks are the Networks on the interfaces of container runtimes and CNI plug-ins.
	ContainerNetworks []netip.Prefix
	// Conflicts are the container networks that overlap a network with other machines. ContainerNetworks omits them.
	Conflicts []netip.Prefix
	// ContainerGateway is an IPv4 address at which containers reach a host that has no other. It may be invalid.
	ContainerGateway netip.Addr
	// Uplinks are the sorted names of the interfaces with a default route. Only a Monitor sets them.
	Uplinks []string

	hadIPv4 bool
}

// ReadAddresses returns the addresses now, for callers that have no [Monitor] or cannot wait for it.
func ReadAddresses() Addresses {
	assigned, _, _ := listAddresses() // a partial result is the best available
	return summarize(assigned, Addresses{})
}

// noDefaultRoute is worse than any metric.
const noDefaultRoute = math.MaxInt64

// address is a global unicast address on an interface that is up.
type address struct {
	prefix netip.Prefix
	link   string
	// metric is that of the best default route through the interface, and routeSource is set if a default route
	// names the address as its source.
	metric      int64
	routeSource bool

	noCarrier, bridge bool
	// auxiliary is set for secondary, temporary and deprecated addresses.
	auxiliary bool
}

// internalLinks matches the interfaces that loopback, container runtimes and common CNI plug-ins use.
var internalLinks = regexp.MustCompile(
	`^(lo$|veth|cni|docker|podman|br-[0-9a-f]{12}$|virbr|nodelet|flannel|cali|tunl|vxlan[.-]|cilium|kube-|nodelocaldns)`)

func (a address) internal() bool {
	return a.metric == noDefaultRoute && internalLinks.MatchString(a.link)
}

func summarize(assigned []address, before Addresses) (out Addresses) {
	out.NodeIPs, out.hadIPv4 = chooseNodeIPs(assigned, before.NodeIPs), before.hadIPv4
	switch {
	case len(out.NodeIPs) > 0 && !strings.Contains(out.NodeIPs[0], ":"):
		out.hadIPv4 = true
	case len(out.NodeIPs) == 0 || out.hadIPv4:
		// A lost address, or a switch to IPv6, would fail the liveness probes of host network pods.
		out.NodeIPs = slices.Insert(out.NodeIPs, 0, "127.0.0.1")
	}
	for _, a := range assigned {
		if a.prefix.Addr().Is4() && a.internal() {
			out.ContainerGateway = cmp.Or(out.ContainerGateway, a.prefix.Addr())
		}
		if !a.prefix.Addr().Is4() || a.prefix.Bits() >= 31 {
			continue
		}
		out.Networks = append(out.Networks, a.prefix)
		switch {
		case !a.internal():
		case slices.ContainsFunc(assigned, func(b address) bool { return b.prefix.Overlaps(a.prefix) && !b.internal() }):
			out.Conflicts = append(out.Conflicts, a.prefix.Masked())
		default:
			out.ContainerNetworks = append(out.ContainerNetworks, a.prefix)
		}
	}
	return out
}

// chooseNodeIPs returns the best address of each family. Among equals it keeps the current one.
func chooseNodeIPs(assigned []address, current []string) (ips []string) {
	var v4, v6 []address
	for _, a := range assigned {
		switch {
		case a.internal():
		case a.prefix.Addr().Is4():
			v4 = append(v4, a)
		default:
			v6 = append(v6, a)
		}
	}
	byPreference := func(a, b address) int { return slices.Compare(a.rank(current), b.rank(current)) }
	if len(v4) > 0 {
		primary := slices.MinFunc(v4, byPreference)
		ips = append(ips, primary.prefix.Addr().String())
		// A VPN or an overlay network must not make the node dual-stack.
		v6 = slices.DeleteFunc(v6, func(a address) bool { return a.metric == noDefaultRoute && a.link != primary.link })
	}
	if len(v6) > 0 {
		ips = append(ips, slices.MinFunc(v6, byPreference).prefix.Addr().String())
	}
	return ips
}

// rank orders the addresses of a family. The lowest is the node's.
func (a address) rank(current []string) []int64 {
	penalty := func(applies bool) int64 {
		if applies {
			return 1
		}
		return 0
	}
	return []int64{
		a.metric, penalty(a.noCarrier), penalty(a.bridge), penalty(!a.routeSource),
		penalty(a.auxiliary), penalty(a.prefix.IsSingleIP()), // a virtual IP is a secondary or a single-host address
		penalty(!slices.Contains(current, a.prefix.Addr().String())),
	}
}

// listAddresses also returns the default routes. It looks up only the interfaces that have an address, not those of all pods.
func listAddresses() (out []address, routes []netlink.Route, err error) {
	list, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	for _, family := range []int{unix.AF_INET, unix.AF_INET6} {
		// A filter without a destination selects the default routes, and one without a table selects all tables.
		const fields = netlink.RT_FILTER_DST | netlink.RT_FILTER_TYPE | netlink.RT_FILTER_TABLE
		found, listErr := netlink.RouteListFiltered(family, &netlink.Route{Type: unix.RTN_UNICAST}, fields)
		routes, err = append(routes, found...), errors.Join(err, listErr)
	}
	links := map[int]netlink.Link{}
	for _, a := range list {
		prefix, _ := netip.ParsePrefix(a.IPNet.String())
		if !prefix.Addr().IsGlobalUnicast() || a.Flags&unix.IFA_F_TENTATIVE != 0 {
			continue
		}
		if links[a.LinkIndex] == nil {
			links[a.LinkIndex], _ = netlink.LinkByIndex(a.LinkIndex) // it may be gone
		}
		link := links[a.LinkIndex]
		if link == nil || link.Attrs().Flags&net.FlagUp == 0 {
			continue
		}
		next := address{
			prefix: prefix, link: link.Attrs().Name, bridge: link.Type() == "bridge", noCarrier: link.Attrs().RawFlags&unix.IFF_LOWER_UP == 0,
			auxiliary: a.Flags&(unix.IFA_F_SECONDARY|unix.IFA_F_DEPRECATED) != 0, // for IPv6, the first bit means temporary
		}
		next.metric, next.routeSource = defaultRouteOf(a, routes)
		out = append(out, next)
	}
	return out, routes, err
}

// uplinksOf returns the interfaces of default routes. Policy routing also has such routes into VPNs and containers, so outside of
// the main table a route counts only if it leads to a gateway on another network.
func uplinksOf(routes []netlink.Route) (names []string) {
	for _, r := range routes {
		for _, hop := range append(r.MultiPath, &netlink.NexthopInfo{LinkIndex: r.LinkIndex, Gw: r.Gw, Via: r.Via}) {
			if hop.LinkIndex == 0 {
				continue
			}
			link, err := netlink.LinkByIndex(hop.LinkIndex)
			if err != nil || link.Attrs().Flags&net.FlagLoopback != 0 { // it may be gone
				continue
			}
			name, hasGateway := link.Attrs().Name, hop.Gw != nil || hop.Via != nil
			if r.Table == unix.RT_TABLE_MAIN || hasGateway && !internalLinks.MatchString(name) {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// defaultRouteOf returns the lowest metric of the default routes that use an address or its interface.
func defaultRouteOf(a netlink.Addr, routes []netlink.Route) (metric int64, source bool) {
	metric = noDefaultRoute
	for _, r := range routes {
		sameFamily := (r.Family == unix.AF_INET) == (a.IP.To4() != nil)
		sameLink := r.LinkIndex == a.LinkIndex ||
			slices.ContainsFunc(r.MultiPath, func(hop *netlink.NexthopInfo) bool { return hop.LinkIndex == a.LinkIndex })
		if r.Table != unix.RT_TABLE_MAIN || !sameFamily || !sameLink && !r.Src.Equal(a.IP) {
			continue
		}
		cost := int64(r.Priority)
		if r.Flags&unix.RTNH_F_LINKDOWN != 0 {
			cost += math.MaxUint32 // a pulled cable changes the address only if there is another uplink
		}
		metric, source = min(metric, cost), source || r.Src.Equal(a.IP)
	}
	return metric, source
}
