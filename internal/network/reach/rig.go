package reach

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/util/wait"

	"nodelet.dev/nodelet/internal/network"
	"nodelet.dev/nodelet/internal/network/dns"
)

// Table is the nftables table that exists during a test.
const Table = "nodelet-check"

const (
	// rigTimeout bounds a call of nft, and the wait for another test on the same host.
	rigTimeout = 30 * time.Second
	// servicePort is the port of the temporary Service.
	servicePort = 80
)

// rig holds the destinations of the packets.
type rig struct {
	options Options
	// gateway is the host's address on the pod network.
	gateway netip.Addr
	// outside and clusterIP are the first and last address of the Service range, which no Service gets.
	outside, clusterIP netip.Addr
	// link leads to the namespace that has the address outside.
	link          *dns.Link
	host, backend net.Listener
	published     *net.UDPConn
	// cleanups run in reverse order.
	cleanups []func() error
}

func (r *rig) close() (err error) {
	for _, f := range slices.Backward(r.cleanups) {
		err = errors.Join(err, f())
	}
	return err
}

// open creates the rig. The caller closes it, even after an error.
func (r *rig) open(ctx context.Context) (err error) {
	first := r.options.ClusterIPs.Masked().Addr().As4()
	var last [4]byte
	binary.BigEndian.PutUint32(last[:], binary.BigEndian.Uint32(first[:])|^uint32(0)>>r.options.ClusterIPs.Bits())
	r.outside, r.clusterIP = netip.AddrFrom4(first), netip.AddrFrom4(last)
	if err := r.openLink(ctx); err != nil {
		return err
	}
	if err := r.findGateway(); err != nil {
		return err
	}
	if err := r.checkRouteToServer(); err != nil {
		return err
	}
	if err := r.listen(ctx); err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx)                                           //nolint:forbidigo // the table must be deleted after an interrupt too
	const drop = "add table ip " + Table + "\ndelete table ip " + Table + "\n" // a killed test leaves it
	if err := nft(ctx, drop+r.rules()); err != nil {
		return err
	}
	r.cleanups = append(r.cleanups, func() error { return nft(ctx, drop) })
	return nil
}

// openLink creates the stand-in for other machines. Its route also is the lock between concurrent tests, and the kernel
// removes both when the process exits.
func (r *rig) openLink(ctx context.Context) (err error) {
	name := dns.LinkName(Table + strconv.FormatInt(time.Now().UnixNano(), 10))
	_ = wait.PollUntilContextTimeout(ctx, 500*time.Millisecond, rigTimeout, true, func(context.Context) (bool, error) {
		r.link, err = dns.OpenLink(name, r.outside)
		return !errors.Is(err, unix.EEXIST), nil
	}) // err has the cause
	if err != nil {
		return fmt.Errorf("cannot create a test interface: %w", err)
	}
	r.cleanups = append(r.cleanups, func() error {
		r.link.Remove()
		return errors.Join(r.link.UDP.Close(), r.link.TCP.Close())
	})
	// If the translation fails, the packet ends in the namespace instead of following the default route.
	route := &netlink.Route{LinkIndex: r.link.Index, Dst: netlink.NewIPNet(r.clusterIP.AsSlice()), Scope: netlink.SCOPE_LINK}
	if err := netlink.RouteAdd(route); err != nil {
		return fmt.Errorf("cannot add a route to %s: %w", r.clusterIP, err)
	}
	return errors.Join(routesThrough(r.outside, r.link.Index), routesThrough(r.clusterIP, r.link.Index))
}

// routesThrough returns an error if policy routing, such as that of a VPN, sends an address to another interface.
func routesThrough(address netip.Addr, link int) error {
	routes, err := netlink.RouteGet(address.AsSlice())
	if err != nil || len(routes) == 0 || routes[0].LinkIndex != link {
		return fmt.Errorf("a routing rule could send the packets for %s off this machine; see ip rule", address)
	}
	return nil
}

// findGateway also ensures that the host is the client's next hop to all destinations.
func (r *rig) findGateway() error {
	for _, address := range []netip.Addr{r.options.DNS, r.clusterIP, r.outside} {
		if !address.IsValid() {
			continue
		}
		var routes []netlink.Route
		err := r.options.Client.do(func() (err error) { routes, err = netlink.RouteGet(address.AsSlice()); return err })
		if errors.Is(err, unix.ENETUNREACH) || err == nil && len(routes) == 0 {
			return ErrNoRoute
		} else if err != nil {
			return err
		}
		r.gateway, _ = netip.AddrFromSlice(routes[0].Gw.To4())
		if own, err := netlink.RouteGet(r.gateway.AsSlice()); err != nil || len(own) == 0 || own[0].Type != unix.RTN_LOCAL {
			return errors.New("the gateway of the pods is not this machine, so the packets could leave it")
		}
	}
	return nil
}

// checkRouteToServer ensures that the host reaches the server from its address on the pod network, and not through a router.
func (r *rig) checkRouteToServer() error {
	routes, err := netlink.RouteGet(r.options.Server.IP.AsSlice())
	if err != nil || len(routes) == 0 || routes[0].Gw != nil || !routes[0].Src.Equal(r.gateway.AsSlice()) {
		return fmt.Errorf("a route could send the packets for the pod %s off this machine; see ip route and ip rule", r.options.Server.IP)
	}
	return nil
}

// listen opens the sockets. The kernel completes a TCP handshake without a call of Accept.
func (r *rig) listen(ctx context.Context) (err error) {
	var config net.ListenConfig
	if r.host, err = config.Listen(ctx, "tcp4", netip.AddrPortFrom(r.gateway, 0).String()); err != nil {
		return err
	}
	r.cleanups = append(r.cleanups, r.host.Close)
	at := netip.AddrPortFrom(r.options.Server.IP, 0)
	return r.options.Server.do(func() (err error) {
		if r.backend, err = config.Listen(ctx, "tcp4", at.String()); err != nil {
			return err
		}
		r.cleanups = append(r.cleanups, r.backend.Close)
		if r.published, err = net.ListenUDP("udp4", net.UDPAddrFromAddrPort(at)); err == nil {
			r.cleanups = append(r.cleanups, r.published.Close)
		}
		return err
	})
}

// nodePort differs between tests, because conntrack remembers the translation of a datagram from the same addresses and ports.
func (r *rig) nodePort() uint16 {
	return netip.MustParseAddrPort(r.published.LocalAddr().String()).Port()
}

// rules returns the table. It translates addresses like the agent's, accepts nothing, and matches only the test's packets.
func (r *rig) rules() string {
	client := "ip saddr " + r.options.Client.IP.String()
	incoming := []string{
		fmt.Sprintf("%s ip daddr %s tcp dport %d dnat to %s", client, r.clusterIP, servicePort, r.backend.Addr()),
		fmt.Sprintf("ip saddr %s udp dport %d dnat to %s", r.outside, r.nodePort(), r.published.LocalAddr()),
	}
	if r.options.DNS.IsValid() {
		// The agent marks only the queries from networks in which it has pods.
		incoming = append(incoming, fmt.Sprintf("%s ip daddr %s ct mark set ct mark or %s", client, r.options.DNS, network.MasqueradeMark))
	}
	return fmt.Sprintf(`table ip %s {
chain prerouting {
type nat hook prerouting priority dstnat - 1
%s
}
chain postrouting {
type nat hook postrouting priority srcnat - 1
%s ct original ip daddr { %s, %s } masquerade
}
}
`, Table, strings.Join(incoming, "\n"), client, r.outside, r.clusterIP)
}

func nft(ctx context.Context, script string) error {
	ctx, cancel := context.WithTimeout(ctx, rigTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "nft", "-f", "-")
	cmd.Stdin = strings.NewReader(script)
	if out, err := cmd.CombinedOutput(); err != nil {
		reason, _, _ := strings.Cut(string(out), "\n")
		return fmt.Errorf("cannot write the nftables table %s: %w", Table, errors.Join(err, errors.New(reason)))
	}
	return nil
}

// do runs f in the pod's network namespace. Sockets that f opens stay in that namespace.
func (p Pod) do(f func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	hostNS, err := netns.Get()
	if err != nil {
		return fmt.Errorf("cannot open the machine's network namespace: %w", err)
	}
	defer func() { _ = hostNS.Close() }()
	podNS, err := netns.GetFromPid(p.PID)
	if err == nil {
		defer func() { _ = podNS.Close() }()
		err = netns.Set(podNS)
	}
	if err != nil {
		return fmt.Errorf("cannot enter the pod's network namespace: %w", err)
	}
	defer func() {
		// Any goroutine could run on this thread next.
		if err := netns.Set(hostNS); err != nil {
			panic("cannot return to the machine's network namespace: " + err.Error())
		}
	}()
	return f()
}
