package enforcer

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/network/policies"
	"nodelet.dev/nodelet/internal/pod"
)

// bridgeSettings exists once the kernel has br_netfilter, without which packets between the ports of a bridge bypass the rules.
const bridgeSettings = "/proc/sys/net/bridge/"

// findBridges returns the names of the bridges behind which the endpoints are. The error names a pod whose packets bypass the rules.
func findBridges(endpoints []policies.Endpoint) (names []string, err error) {
	routes, err := netlink.RouteList(nil, netlink.FAMILY_ALL)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) { // a starting pod interrupts it, and causes another sync
		return nil, fmt.Errorf("cannot read the routes to pods: %w", err)
	}
	podsByLink := map[int]policies.Endpoint{}
	for _, e := range endpoints {
		if route := longestMatch(routes, e); route != nil {
			podsByLink[route.LinkIndex] = e
		}
	}
	var bypass error
	for _, index := range slices.Sorted(maps.Keys(podsByLink)) {
		switch link, err := netlink.LinkByIndex(index); {
		case err != nil, link.Type() == "veth": // the pod is gone, or the machine routes each of its packets
		case link.Type() == "bridge":
			names = append(names, link.Attrs().Name)
		default:
			bypass = fmt.Errorf("pod %s is on the interface %s, which is no bridge", pod.KeyOf(podsByLink[index].Pod), link.Attrs().Name)
		}
	}
	return names, bypass
}

// longestMatch returns the most specific route to an endpoint that needs no gateway, or nil.
func longestMatch(routes []netlink.Route, e policies.Endpoint) (best *netlink.Route) {
	bestBits := 0
	for i := range routes {
		if r := &routes[i]; r.Dst != nil && r.Gw == nil && r.Dst.Contains(e.Address.AsSlice()) {
			if bits, _ := r.Dst.Mask.Size(); bits > bestBits {
				best, bestBits = r, bits
			}
		}
	}
	return best
}

// loadBridgeFilter loads br_netfilter if the kernel lacks it. The module begins by filtering every bridge, which would subject those
// of virtual machines to the host's firewall. So its global switches are reset.
func loadBridgeFilter(ctx context.Context, settings string) error {
	if _, err := os.Stat(settings); err == nil {
		return nil
	}
	if err := modprobe(ctx); err != nil {
		return err
	}
	var errs []error
	for _, table := range []string{"iptables", "ip6tables", "arptables"} {
		errs = append(errs, os.WriteFile(settings+"bridge-nf-call-"+table, []byte("0"), 0))
	}
	return errors.Join(errs...)
}

// canLoadBridgeFilter predicts the result of loadBridgeFilter.
func canLoadBridgeFilter(ctx context.Context, settings string) error {
	if _, err := os.Stat(settings); err == nil {
		return nil
	}
	return modprobe(ctx, "--dry-run")
}

func modprobe(ctx context.Context, flags ...string) error {
	if err := exec.CommandContext(ctx, "modprobe", append(flags, "br_netfilter")...).Run(); err != nil {
		return fmt.Errorf("the kernel module br_netfilter cannot be loaded: modprobe: %w", err)
	}
	return nil
}

// setFiltering makes a bridge pass its packets through the rules, or stop doing so unless the global switches are on.
func setFiltering(bridge string, on bool) error {
	value := nl.Uint8Attr(0)
	if on {
		value = nl.Uint8Attr(1)
	}
	info := nl.NewRtAttr(unix.IFLA_LINKINFO, nil)
	info.AddRtAttr(nl.IFLA_INFO_KIND, nl.NonZeroTerminated("bridge"))
	data := info.AddRtAttr(nl.IFLA_INFO_DATA, nil)
	data.AddRtAttr(unix.IFLA_BR_NF_CALL_IPTABLES, value)
	data.AddRtAttr(unix.IFLA_BR_NF_CALL_IP6TABLES, value)
	request := nl.NewNetlinkRequest(unix.RTM_NEWLINK, unix.NLM_F_ACK)
	request.AddData(nl.NewIfInfomsg(unix.AF_UNSPEC))
	request.AddData(nl.NewRtAttr(unix.IFLA_IFNAME, nl.ZeroTerminated(bridge)))
	request.AddData(info)
	if _, err := request.Execute(unix.NETLINK_ROUTE, 0); err != nil {
		return fmt.Errorf("cannot switch the packet filter of the bridge %s: %w", bridge, err)
	}
	return nil
}
