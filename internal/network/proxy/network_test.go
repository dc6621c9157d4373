package proxy

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	goruntime "runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/unshare"
)

// peer is a network namespace and its address.
type peer struct {
	ns netns.NsHandle
	ip string
}

// testNetwork simulates a node with a pod bridge, and a remote client, in network namespaces.
type testNetwork struct {
	t               *testing.T
	node            netns.NsHandle
	client, a, b, c peer
}

// newTestNetwork moves the test's goroutine into the node's namespace.
func newTestNetwork(t *testing.T) *testNetwork {
	t.Helper()
	needs.Root(t)
	goruntime.LockOSThread() // never unlocked, so the thread exits with the test
	l := &testNetwork{t: t}
	l.node = l.namespace()
	l.setLinkUp("lo")
	bridge := &netlink.Bridge{Name: "pods"}
	require.NoError(t, netlink.LinkAdd(bridge))
	l.addAddress("pods", "10.9.0.1/24")
	require.NoError(t, os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0o600))
	l.a, l.b, l.c = l.addPeer("a", "10.9.0.2", "10.9.0.1", bridge), l.addPeer("b", "10.9.0.3", "10.9.0.1", bridge), l.addPeer("c", "10.9.0.4", "10.9.0.1", bridge)
	l.client = l.addPeer("client", "192.0.2.2", "192.0.2.1", nil)
	l.addAddress("client", "192.0.2.1/24")
	require.NoError(t, netlink.RouteAdd(&netlink.Route{Gw: net.ParseIP("192.0.2.2")}))
	return l
}

// namespace creates a network namespace and enters it.
func (l *testNetwork) namespace() netns.NsHandle {
	l.t.Helper()
	ns, err := netns.New()
	require.NoError(l.t, err)
	l.t.Cleanup(func() { _ = ns.Close() })
	return ns
}

func (l *testNetwork) setLinkUp(name string) {
	l.t.Helper()
	link, err := netlink.LinkByName(name)
	require.NoError(l.t, err)
	require.NoError(l.t, netlink.LinkSetUp(link))
}

func (l *testNetwork) addAddress(link, cidr string) {
	l.t.Helper()
	dev, err := netlink.LinkByName(link)
	require.NoError(l.t, err)
	addr, err := netlink.ParseAddr(cidr)
	require.NoError(l.t, err)
	require.NoError(l.t, netlink.AddrAdd(dev, addr))
	l.setLinkUp(link)
}

// addPeer creates a namespace with a veth pair to the node or to its bridge.
func (l *testNetwork) addPeer(name, ip, gateway string, bridge *netlink.Bridge) peer {
	l.t.Helper()
	p := peer{ns: l.namespace(), ip: ip}
	l.setLinkUp("lo")
	unshare.InNetwork(l.t, l.node, func() {
		veth := &netlink.Veth{Name: name, PeerName: "eth0", PeerNamespace: netlink.NsFd(p.ns)}
		require.NoError(l.t, netlink.LinkAdd(veth))
		l.setLinkUp(name)
		if bridge != nil {
			require.NoError(l.t, netlink.LinkSetMaster(veth, bridge))
			require.NoError(l.t, netlink.LinkSetHairpin(veth, true))
		}
	})
	l.addAddress("eth0", ip+"/24")
	require.NoError(l.t, netlink.RouteAdd(&netlink.Route{Gw: net.ParseIP(gateway)}))
	require.NoError(l.t, netns.Set(l.node))
	return p
}

// serve answers on a port with the name of the server and the address of the client.
func (l *testNetwork) serve(ns netns.NsHandle, name, network string, port int) {
	l.t.Helper()
	unshare.InNetwork(l.t, ns, func() {
		if network == "udp" {
			conn, err := net.ListenPacket(network, fmt.Sprintf("0.0.0.0:%d", port))
			require.NoError(l.t, err)
			l.t.Cleanup(func() { _ = conn.Close() })
			go func() {
				for b := make([]byte, 10); ; {
					_, from, err := conn.ReadFrom(b)
					if err != nil {
						return
					}
					_, _ = fmt.Fprintf(replyTo{conn, from}, "%s\n", name)
				}
			}()
			return
		}
		listener, err := net.Listen(network, fmt.Sprintf("0.0.0.0:%d", port))
		require.NoError(l.t, err)
		l.t.Cleanup(func() { _ = listener.Close() })
		go func() {
			for {
				conn, err := listener.Accept()
				if err != nil {
					return
				}
				host, _, _ := net.SplitHostPort(conn.RemoteAddr().String())
				_, _ = fmt.Fprintf(conn, "%s %s\n", name, host)
				_ = conn.Close()
			}
		}()
	})
}

type replyTo struct {
	net.PacketConn
	to net.Addr
}

func (r replyTo) Write(b []byte) (int, error) { return r.WriteTo(b, r.to) }

// request returns the server's reply, or the error text.
func (l *testNetwork) request(ns netns.NsHandle, address string) (response string) {
	l.t.Helper()
	unshare.InNetwork(l.t, ns, func() {
		conn, err := net.DialTimeout("tcp", address, 2*time.Second)
		if err != nil {
			response = err.Error()
			return
		}
		defer func() { _ = conn.Close() }()
		_ = conn.SetDeadline(time.Now().Add(2 * time.Second))
		text, err := io.ReadAll(conn)
		if err != nil {
			response = err.Error()
			return
		}
		response = strings.TrimSpace(string(text))
	})
	return response
}

// countReplies counts the replies of each server over many connections.
func (l *testNetwork) countReplies(ns netns.NsHandle, address string) map[string]int {
	l.t.Helper()
	found := map[string]int{}
	for range 30 {
		name, _, _ := strings.Cut(l.request(ns, address), " ")
		found[name]++
	}
	return found
}

// udpClient returns a UDP client with a fixed source port.
func (l *testNetwork) udpClient(ns netns.NsHandle, address string) func() string {
	l.t.Helper()
	var conn net.Conn
	unshare.InNetwork(l.t, ns, func() {
		var err error
		conn, err = net.Dial("udp", address)
		require.NoError(l.t, err)
		l.t.Cleanup(func() { _ = conn.Close() })
	})
	return func() string {
		_, _ = conn.Write([]byte("x"))
		_ = conn.SetReadDeadline(time.Now().Add(time.Second))
		text, err := bufio.NewReader(conn).ReadString('\n')
		if err != nil {
			return err.Error()
		}
		return strings.TrimSpace(text)
	}
}

func addr(ip string) netip.Addr { return netip.MustParseAddr(ip) }
