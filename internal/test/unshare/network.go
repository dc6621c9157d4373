package unshare

import (
	"errors"
	"fmt"
	"net"

	"github.com/vishvananda/netlink"
)

// SetUpNetwork gives an empty network namespace the address 192.0.2.1 and an unresponsive default gateway.
func SetUpNetwork() error {
	lan := &netlink.Veth{Name: "lan0", PeerName: "router"}
	address := &netlink.Addr{IPNet: &net.IPNet{IP: net.IPv4(192, 0, 2, 1), Mask: net.CIDRMask(24, 32)}}
	err := errors.Join(
		netlink.LinkAdd(lan), netlink.AddrAdd(lan, address), setUp("lo"), setUp("router"), setUp("lan0"),
		netlink.RouteAdd(&netlink.Route{Gw: net.IPv4(192, 0, 2, 254)}),
	)
	if err != nil {
		return fmt.Errorf("cannot set up the test's network: %w", err)
	}
	return nil
}

func setUp(name string) error {
	return netlink.LinkSetUp(&netlink.Device{Name: name})
}
