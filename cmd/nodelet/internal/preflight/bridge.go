package preflight

import (
	"net"
	"slices"

	"github.com/vishvananda/netlink"
)

// isUnused reports whether a bridge is known to have no ports.
func isUnused(bridge netlink.Link) bool {
	links, err := netlink.LinkList()
	return err == nil && !slices.ContainsFunc(links, func(l netlink.Link) bool { return l.Attrs().MasterIndex == bridge.Attrs().Index })
}

// removeUnusedBridge removes a bridge without ports. The bridge plugin creates it again for the next pod.
func removeUnusedBridge(name string) {
	if bridge, err := netlink.LinkByName(name); err == nil && isUnused(bridge) {
		_ = netlink.LinkDel(bridge) // the first pod would create it anyway
	}
}

// lacksGateway reports whether pods are attached to a bridge that is down or has no IPv4 address.
func lacksGateway(name string) bool {
	bridge, err := netlink.LinkByName(name)
	if err != nil || isUnused(bridge) {
		return false
	}
	addresses, err := netlink.AddrList(bridge, netlink.FAMILY_V4)
	return bridge.Attrs().Flags&net.FlagUp == 0 || err == nil && len(addresses) == 0
}

// restoredGatewayResult reports a fault that the trial has ended: the bridge plugin configures the bridge again for each sandbox.
// Without this result, the check would find no cause for the outage.
func restoredGatewayResult(bridge string) Result {
	return warn("bridge",
		"nothing, unless it happens again: then exclude "+bridge+" from the program that manages interfaces, such as NetworkManager",
		"%s had lost its address or was down, which cut off its pods; starting the trial pod has restored it", bridge)
}
