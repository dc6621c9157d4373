package proxy

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/unshare"
)

// nft runs a script in the node's network namespace.
func (l *testNetwork) nft(script string) string {
	l.t.Helper()
	cmd := exec.Command("nft", "-f", "-")
	cmd.Stdin = strings.NewReader(script + "\n")
	out, err := cmd.CombinedOutput()
	require.NoError(l.t, err, "%s", out)
	return string(out)
}

// apply writes the rules of one Service.
func (l *testNetwork) apply(table *Table, s services.Service, pods ...services.Pod) {
	l.t.Helper()
	require.NoError(l.t, table.Apply(l.t.Context(), services.Resolve([]services.Service{s}, pods, nil)))
}

func nodePort(protocol corev1.Protocol) services.Service {
	return service(corev1.ServicePort{Protocol: protocol, Port: 80, NodePort: 30080, TargetPort: intstr.FromInt32(8080)})
}

// otherNAT keeps connection tracking and NAT active without our table, as the CNI plugins' rules do.
const otherNAT = "table ip other { chain c { type nat hook postrouting priority 100; ip saddr 10.8.0.1 masquerade; }; }"

func TestRealStaleUDPFlows(t *testing.T) {
	needs.Isolation(t)
	l := newTestNetwork(t)
	l.nft(otherNAT)
	l.serve(l.a.ns, "a", "udp", 8080)
	l.serve(l.client.ns, "unrelated", "udp", 30080)
	require.Equal(t, "unrelated", l.udpClient(l.c.ns, "192.0.2.2:30080")())
	table := NewTable("nodelet")
	var send func() string
	for _, when := range []string{"before the Service existed", "while the table was lost"} {
		l.nft("add table ip nodelet; delete table ip nodelet")
		table.Check()
		send = l.udpClient(l.client.ns, "192.0.2.1:30080")
		require.NotEqual(t, "a", send())
		l.apply(table, nodePort(corev1.ProtocolUDP), podAt("a", l.a.ip))
		require.Equal(t, "a", send(), "the client started %s", when)
	}
	flows, err := netlink.ConntrackTableList(netlink.ConntrackTable, netlink.FAMILY_V4)
	require.NoError(t, err)
	require.Contains(t, fmt.Sprint(flows), "src=10.9.0.4 dst=192.0.2.2", "flows to another host are preserved")

	require.NoError(t, table.Apply(t.Context(), nil))
	require.NotEqual(t, "a", send(), "the Service was deleted")
}

func TestRealRefusedConnectionWaitsForTheNextPod(t *testing.T) {
	needs.Isolation(t)
	l := newTestNetwork(t)
	l.serve(l.b.ns, "b", "tcp", 8080)
	s, table := nodePort(corev1.ProtocolTCP), NewTable("nodelet")
	for _, ip := range []string{l.a.ip, "10.9.0.1"} { // a pod network and the host network
		closed := podAt("a", ip)
		l.apply(table, s, closed)
		require.Contains(t, l.request(l.client.ns, "192.0.2.1:30080"), "refused")

		closed.Terminating, closed.Lingering = true, true
		l.apply(table, s, closed)
		require.Contains(t, l.request(l.node, ip+":8080"), "refused", "as a probe connects")
		sockets := []*os.File{l.beginConnecting(l.client.ns), l.beginConnecting(l.node), l.beginConnecting(l.c.ns)}
		l.apply(table, s, closed, podAt("b", l.b.ip))
		for _, socket := range sockets {
			reply, err := io.ReadAll(socket)
			require.NoError(t, err)
			require.Regexp(t, "^b ", string(reply))
		}
	}
}

// beginConnecting sends a SYN to the node port, and does not wait for the answer.
func (l *testNetwork) beginConnecting(ns netns.NsHandle) (socket *os.File) {
	l.t.Helper()
	unshare.InNetwork(l.t, ns, func() {
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
		require.NoError(l.t, err)
		require.ErrorIs(l.t, unix.Connect(fd, &unix.SockaddrInet4{Addr: [4]byte{192, 0, 2, 1}, Port: 30080}), unix.EINPROGRESS)
		socket = os.NewFile(uintptr(fd), "socket")
	})
	l.t.Cleanup(func() { _ = socket.Close() })
	require.NoError(l.t, socket.SetDeadline(time.Now().Add(30*time.Second)))
	return socket
}

// newAffinityNetwork returns three pods, and a function that connects from 30 consecutive client IPs and returns the names of
// the pods that answered.
func newAffinityNetwork(t *testing.T) (l *testNetwork, pods []services.Pod, backendsFor func(first byte) string) {
	t.Helper()
	l = newTestNetwork(t)
	for i, p := range []peer{l.a, l.b, l.c} {
		pods = append(pods, podAt("abc"[i:i+1], p.ip))
		l.serve(p.ns, pods[i].Name, "tcp", 8080)
	}
	unshare.InNetwork(l.t, l.client.ns, func() {
		for i := 10; i < 100; i++ {
			l.addAddress("eth0", fmt.Sprintf("192.0.2.%d/24", i))
		}
	})
	return l, pods, func(first byte) string {
		var names strings.Builder
		unshare.InNetwork(l.t, l.client.ns, func() {
			for i := range byte(30) {
				d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(192, 0, 2, first+i)}, Timeout: 10 * time.Second}
				conn, err := d.Dial("tcp", "192.0.2.1:30080")
				require.NoError(t, err)
				_, err = io.CopyN(&names, conn, 1)
				require.NoError(t, err)
				require.NoError(t, conn.Close())
			}
		})
		return names.String()
	}
}

func TestRealAffinity(t *testing.T) {
	needs.Isolation(t)
	l, pods, backendsFor := newAffinityNetwork(t)
	s, table := nodePort(corev1.ProtocolTCP), NewTable("nodelet")
	s.Spec.SessionAffinity = corev1.ServiceAffinityClientIP
	l.apply(table, s, pods[0])
	first := backendsFor(10)
	l.apply(table, s, pods[:2]...)
	second := backendsFor(40)
	require.Contains(t, second, "b")
	l.apply(table, s, pods...)
	require.Equal(t, first+second, backendsFor(10)+backendsFor(40), "after scaling up")
	require.Contains(t, backendsFor(70), "c", "new clients use the new pod")

	table = NewTable("nodelet")
	l.apply(table, s, pods...)
	require.Equal(t, second, backendsFor(40), "after a restart of the agent")

	l.apply(table, s, pods[0], pods[2])
	moved := backendsFor(40)
	require.NotContains(t, moved, "b")
	l.apply(table, s, pods...)
	require.Equal(t, first+moved, backendsFor(10)+backendsFor(40), "after a pod left and returned")

	s.Spec.SessionAffinityConfig = &corev1.SessionAffinityConfig{ClientIP: &corev1.ClientIPConfig{TimeoutSeconds: new(int32(1))}}
	l.apply(table, s, pods...)
	require.Equal(t, first, backendsFor(10))
	time.Sleep(1100 * time.Millisecond) // any connection would renew the timeout
	require.NotEqual(t, first, backendsFor(10), "after the timeout")
}

func TestRealUpgradeKeepsClients(t *testing.T) {
	needs.Isolation(t)
	l, pods, backendsFor := newAffinityNetwork(t)
	l.nft(`include "./testdata/v0.0.0-2.nft"`)
	before := backendsFor(10)
	s, table := nodePort(corev1.ProtocolTCP), NewTable("nodelet")
	s.Spec.SessionAffinity = corev1.ServiceAffinityClientIP
	for _, replicas := range []int{2, 3} {
		l.apply(table, s, pods[:replicas]...)
		require.Equal(t, before, backendsFor(10), "%d replicas", replicas)
	}
}

// A recreated chain or map refuses a connection only once in hundreds of updates, so this compares
// the kernel's handles instead of sending traffic.
func TestRealUpdateIsInPlace(t *testing.T) {
	needs.Isolation(t)
	l := newTestNetwork(t)
	handles := func() []string {
		out, err := exec.Command("nft", "--handle", "list", "ruleset").Output()
		require.NoError(t, err)
		return regexp.MustCompile(`(table|chain|map|set) .* \{ # handle \d+`).FindAllString(string(out), -1)
	}
	s, table := nodePort(corev1.ProtocolTCP), NewTable("nodelet")
	l.apply(table, s, podAt("a", l.a.ip))
	before := handles()
	require.NotEmpty(t, before)
	for _, s.Spec.SessionAffinity = range []corev1.ServiceAffinity{corev1.ServiceAffinityClientIP, corev1.ServiceAffinityNone} {
		l.apply(table, s, podAt("b", l.b.ip), podAt("c", l.c.ip))
	}
	require.Equal(t, before, handles())
	require.NotContains(t, l.nft("list ruleset"), l.a.ip)
}
