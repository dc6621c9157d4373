package proxy

import (
	"cmp"
	"hash/crc32"
	"maps"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/network/services"
)

const (
	// RouteProtocol marks our routes. The number is unassigned, and the packages' removal scripts use it too.
	RouteProtocol = 110
	loopbackIndex = 1
)

// RouteMetric returns the metric of the routes of the agent that owns an nftables table. It distinguishes agents on the same host.
func RouteMetric(table string) int { return int(crc32.ChecksumIEEE([]byte(table)) >> 1) }

// fallbackRoutes make ClusterIPs reachable from a host without a default route, where connect fails before any
// rule can translate the address. They are in the table "default", which the kernel consults last.
type fallbackRoutes struct {
	// installed is nil while it is unknown.
	installed map[netip.Addr]bool
}

// update sets the routes of the agent that owns an nftables table.
func (f *fallbackRoutes) update(table string, states []services.State, dns netip.Addr) error {
	desired := map[netip.Addr]bool{}
	if dns.IsValid() {
		desired[dns] = true
	}
	for i := range states {
		if s := &states[i]; s.HasRules() {
			desired[netip.MustParseAddr(s.Spec.ClusterIP)] = true
		}
	}
	if f.installed != nil && maps.Equal(f.installed, desired) {
		return nil
	}
	f.installed = nil
	template := netlink.Route{
		Table: unix.RT_TABLE_DEFAULT, Protocol: RouteProtocol, LinkIndex: loopbackIndex, Scope: netlink.SCOPE_LINK,
		Priority: RouteMetric(table),
	}
	existing, err := netlink.RouteListFiltered(unix.AF_INET, &template, netlink.RT_FILTER_TABLE|netlink.RT_FILTER_PROTOCOL)
	missing := maps.Clone(desired)
	for _, r := range existing {
		switch ip, _ := netip.AddrFromSlice(r.Dst.IP.To4()); {
		case r.Priority != template.Priority:
		case desired[ip]:
			delete(missing, ip)
		default:
			err = cmp.Or(err, netlink.RouteDel(&r))
		}
	}
	for ip := range missing {
		template.Dst = netlink.NewIPNet(ip.AsSlice())
		err = cmp.Or(err, netlink.RouteReplace(&template))
	}
	if err == nil {
		f.installed = desired
	}
	return err
}
