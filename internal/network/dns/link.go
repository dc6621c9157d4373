package dns

import (
	"crypto/rand"
	"errors"
	"fmt"
	"hash/crc32"
	"net"
	"net/netip"
	"runtime"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// HostAddress returns the address of the host-side veth interface. It is the server's only route, so the server can
// reply only to queries that the host sent or masqueraded.
func HostAddress() netip.Addr { return netip.AddrFrom4([4]byte{169, 254, 53, 53}) }

// Link is the veth pair between the host and the server's namespace, with the server's sockets.
type Link struct {
	UDP *net.UDPConn
	TCP *net.TCPListener
	// Index is the index of the host-side interface.
	Index   int
	address netip.Addr
}

// LinkName returns the name of an agent's interface.
func LinkName(agent string) string {
	return fmt.Sprintf("nldns%08x", crc32.ChecksumIEEE([]byte(agent)))
}

// OpenLink creates a veth pair whose host side is called name, and listens on address in a new network namespace.
func OpenLink(name string, address netip.Addr) (*Link, error) {
	if old, err := netlink.LinkByName(name); err == nil {
		_ = netlink.LinkDel(old) // the kernel may be removing it already
	}
	l := &Link{address: address}
	err := inNewNamespace(func(hostNS netns.NsHandle) error { return l.listen(name, hostNS) })
	if err == nil {
		l.Index, err = connect(name, HostAddress(), address)
	}
	if err != nil {
		// Closing the sockets releases the namespace and its link.
		if l.UDP != nil {
			_ = l.UDP.Close()
		}
		if l.TCP != nil {
			_ = l.TCP.Close()
		}
		return nil, fmt.Errorf("cannot serve DNS on %s: %w", address, err)
	}
	return l, nil
}

// inNewNamespace runs f in a network namespace that lasts as long as the sockets that f opens.
func inNewNamespace(f func(hostNS netns.NsHandle) error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	hostNS, err := netns.Get()
	if err != nil {
		return fmt.Errorf("cannot open the machine's network namespace: %w", err)
	}
	defer func() { _ = hostNS.Close() }()
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("cannot create a network namespace: %w", err)
	}
	defer func() {
		// Any goroutine could run on this thread next, and would lose the network.
		if err := netns.Set(hostNS); err != nil {
			panic("cannot return to the machine's network namespace: " + err.Error())
		}
	}()
	return f(hostNS)
}

// listen runs in the server's namespace.
func (l *Link) listen(name string, hostNS netns.NsHandle) error {
	const inside = "eth0"
	// udev replaces a kernel-generated MAC address, which would leave a stale ARP entry in this namespace.
	mac := make(net.HardwareAddr, 6)
	_, _ = rand.Read(mac) // it never fails
	mac[0] = 0x02         // locally administered
	pair := netlink.NewVeth(netlink.NewLinkAttrs())
	pair.Name, pair.PeerName, pair.PeerHardwareAddr, pair.PeerNamespace = inside, name, mac, netlink.NsFd(hostNS)
	if err := netlink.LinkAdd(pair); err != nil {
		return fmt.Errorf("cannot create the veth interface %s: %w", name, err)
	}
	_, err := connect(inside, l.address, HostAddress())
	if err != nil {
		return err
	}
	at := netip.AddrPortFrom(l.address, Port)
	if l.UDP, err = net.ListenUDP("udp4", net.UDPAddrFromAddrPort(at)); err != nil {
		return err
	}
	if l.TCP, err = net.ListenTCP("tcp4", net.TCPAddrFromAddrPort(at)); err != nil {
		return err
	}
	// A connection that lingers after the agent exits would keep the namespace alive and delay the fallback to the
	// host's resolver.
	raw, err := l.TCP.SyscallConn()
	if err != nil {
		return err
	}
	var optionErr error
	err = raw.Control(func(fd uintptr) {
		optionErr = unix.SetsockoptLinger(int(fd), unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
	})
	return errors.Join(err, optionErr)
}

// connect brings up one end of the pair. It fails if the remote address has a route already.
func connect(name string, local, remote netip.Addr) (index int, err error) {
	link, err := netlink.LinkByName(name)
	if err == nil {
		err = netlink.AddrAdd(link, &netlink.Addr{IPNet: netlink.NewIPNet(local.AsSlice())})
	}
	if err == nil {
		err = netlink.LinkSetUp(link)
	}
	if err != nil {
		return 0, fmt.Errorf("cannot configure the interface %s: %w", name, err)
	}
	route := &netlink.Route{LinkIndex: link.Attrs().Index, Dst: netlink.NewIPNet(remote.AsSlice()), Scope: netlink.SCOPE_LINK}
	if err := netlink.RouteAdd(route); err != nil {
		return 0, fmt.Errorf("cannot add a route to %s: %w", remote, err)
	}
	return route.LinkIndex, nil
}

// HasRoute reports whether the host still has its route to the server.
func (l *Link) HasRoute() bool {
	routes, err := hostRoutes(l.address)
	return err != nil || slices.ContainsFunc(routes, func(r netlink.Route) bool { return r.LinkIndex == l.Index })
}

// Remove deletes the interface at once. The sockets stay open.
func (l *Link) Remove() {
	_ = netlink.LinkDel(&netlink.Veth{Index: l.Index}) // closing the sockets also removes it
}

// HasHostRoute reports whether the host has a /32 route to address, such as one to another agent's DNS server.
func HasHostRoute(address netip.Addr) bool {
	routes, _ := hostRoutes(address) // OpenLink reports the error
	return len(routes) > 0
}

func hostRoutes(address netip.Addr) ([]netlink.Route, error) {
	return netlink.RouteListFiltered(unix.AF_INET, &netlink.Route{Dst: netlink.NewIPNet(address.AsSlice())}, netlink.RT_FILTER_DST)
}
