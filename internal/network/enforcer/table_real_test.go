package enforcer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/network/policies"
	"nodelet.dev/nodelet/internal/source"
	"nodelet.dev/nodelet/internal/test/echo"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/unshare"
)

// machine is a node in a network namespace, which the test's goroutine has entered. Its bridge "pods" has the pods db, web and guest, with
// the addresses 2, 3 and 4. Its bridge "vms" has vm1 and vm2. Only br_netfilter's global switches are off.
type machine struct {
	*testing.T
	table     *Table
	spaces    map[string]netns.NsHandle
	endpoints []policies.Endpoint
	dns       netip.Addr
}

func newMachine(t *testing.T) *machine {
	t.Helper()
	if _, err := os.Stat(bridgeSettings); err != nil {
		needs.Missing(t, "the kernel has no module br_netfilter")
	}
	runtime.LockOSThread() // never unlocked, so the thread exits with the test
	m := &machine{T: t, table: NewTable("test"), spaces: map[string]netns.NsHandle{}}
	m.enterNew("node")
	m.shell(`for f in /proc/sys/net/bridge/bridge-nf-call-*; do echo 0 > $f; done; echo 1 > /proc/sys/net/ipv4/ip_forward
		ip link add pods up type bridge; ip address add 10.9.0.1/24 dev pods; ip address add fd00::1/64 dev pods nodad
		ip link add vms up type bridge; ip address add 10.8.0.1/24 dev vms`)
	for i, name := range []string{"db", "web", "guest"} {
		v4, v6 := fmt.Sprint("10.9.0.", i+2), fmt.Sprint("fd00::", i+2)
		m.attach(name, "ip link set "+name+" master pods", "10.9.0.1", v4+"/24", v6+"/64 nodad", fmt.Sprint("fe80::", i+2, "/64 nodad"))
		m.addPod(name, v4, v6)
	}
	m.attach("vm1", "ip link set vm1 master vms", "10.8.0.1", "10.8.0.2/24", "fe80::2/64 nodad")
	m.attach("vm2", "ip link set vm2 master vms", "10.8.0.1", "10.8.0.3/24", "fe80::3/64 nodad")
	return m
}

func (m *machine) enterNew(name string) {
	ns, err := netns.New()
	require.NoError(m, err)
	m.Cleanup(func() { _ = ns.Close() })
	m.spaces[name] = ns
	m.shell("ip link set lo up")
	echo.Serve(m, ns, 80, 81)
}

func (m *machine) shell(script string) string {
	m.Helper()
	out, err := exec.Command("sh", "-ec", script).CombinedOutput()
	require.NoError(m, err, "%s: %s", script, out)
	return string(out)
}

// attach connects a new namespace by a veth pair. onNode configures the node's end, which has the namespace's name.
func (m *machine) attach(name, onNode, gateway string, addresses ...string) {
	m.enterNew(name)
	m.shell(fmt.Sprintf("ip link add eth0 type veth peer name %s netns /proc/%d/fd/%d", name, os.Getpid(), int(m.spaces["node"])))
	m.shell("ip link set eth0 addrgenmode none; ip link set eth0 up") // a UDP reply must come from the link-local address of the test
	for _, address := range addresses {
		m.shell("ip address add dev eth0 " + address)
	}
	m.shell("ip route add default via " + gateway)
	require.NoError(m, netns.Set(m.spaces["node"]))
	m.shell("ip link set " + name + " up; " + onNode)
}

func (m *machine) addPod(name string, addresses ...string) {
	p := &corev1.Pod{Namespace: "default", Name: name, Labels: map[string]string{"app": name}}
	for _, address := range addresses {
		m.endpoints = append(m.endpoints, policies.Endpoint{Pod: p, Address: netip.MustParseAddr(address)})
	}
}

func (m *machine) apply(spec string) error {
	text := "{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: a}, spec: {" + spec + "}}"
	set := policies.Set{Policies: policies.Of(source.Parse("a.yaml", []byte(text)).StoredOnly)}
	require.Len(m, set.Policies, 1)
	return m.table.Apply(m.Context(), set.Rules(m.endpoints, m.dns), m.endpoints, m.dns)
}

// expect tests connections such as web>10.9.0.2:80, over TCP and UDP. The zone 2 is a namespace's eth0.
func (m *machine) expect(open, closed string) {
	m.Helper()
	reaches := func(connection, network string) bool {
		client, server, _ := strings.Cut(connection, ">")
		return echo.Reaches(m, m.spaces[client], network, netip.MustParseAddrPort(server))
	}
	var all sync.WaitGroup
	for _, network := range []string{"tcp", "udp"} {
		for connection := range strings.FieldsSeq(open) {
			require.Eventually(m, func() bool { return reaches(connection, network) }, time.Minute, time.Millisecond, "%s %s", network, connection)
		}
		for connection := range strings.FieldsSeq(closed) {
			all.Go(func() {
				if reaches(connection, network) {
					m.Errorf("%s %s is open", network, connection)
				}
			})
		}
	}
	all.Wait()
}

const onlyWebReachesDB = "podSelector: {matchLabels: {app: db}}, ingress: [{from: [{podSelector: {matchLabels: {app: web}}}], ports: [{port: 80}, " +
	"{port: 70, endPort: 80}, {port: 80, protocol: UDP}, {port: 80, protocol: SCTP}]}]"

func TestRealOnlyThePodsBridgeIsFiltered(t *testing.T) {
	needs.Isolation(t)
	m := newMachine(t)
	const forbidden = "guest>10.9.0.2:80 guest>[fd00::2]:80 guest>[fe80::2%2]:80 web>10.9.0.2:81 web>[fd00::2]:81 vm1>10.9.0.2:80"
	m.expect(forbidden, "")
	m.shell("ip -6 neighbor flush all; nft 'add table inet firewall { chain c { type filter hook forward priority 0; oifname vms ip saddr 10.8.0.3 drop; }; }'")

	require.NoError(t, m.apply(onlyWebReachesDB))
	unshare.InNetwork(t, m.spaces["web"], func() { m.shell("ip -6 neighbor flush all") })
	m.expect("web>10.9.0.2:80 web>[fd00::2]:80 db>10.9.0.4:81 node>10.9.0.2:81 vm2>10.8.0.2:80 vm2>[fe80::2%2]:80", forbidden)

	require.NoError(t, m.apply("podSelector: {matchLabels: {app: db}}, policyTypes: [Egress], egress: "+
		"[{to: [{ipBlock: {cidr: 10.0.0.0/8, except: [10.9.0.0/16, 10.9.0.0/24]}}, {ipBlock: {cidr: 'fd00::/64', except: ['fd00::3/128']}}]}]"))
	m.expect("db>10.8.0.2:80 db>[fd00::4]:80 db>10.9.0.1:80 web>10.9.0.2:81", "db>10.9.0.3:80 db>[fd00::3]:80 db>[fe80::3%2]:80")

	require.NoError(t, NewTable("test").Remove(t.Context(), m.endpoints), "another agent removes what this one has left")
	m.expect(forbidden, "")
	require.False(t, m.table.Exists())
	require.Contains(t, m.shell("ip -details link show pods"), "nf_call_iptables 0 nf_call_ip6tables 0")
}

func TestRealNewPodChangesOnlyElements(t *testing.T) {
	needs.Isolation(t)
	m := newMachine(t)
	const (
		rules  = "nft --handle list table inet test-policies | grep -E 'return|jump'"
		policy = "podSelector: {matchLabels: {app: db}}, ingress: [{from: [{podSelector: {matchLabels: {app: web}}}, " +
			"{ipBlock: {cidr: 10.8.0.2/32}}, {ipBlock: {cidr: 10.7.0.0/16}}, {ipBlock: {cidr: 10.7.1.0/24}}]}]"
	)
	db, web, guest := m.endpoints[:2], m.endpoints[2:4], m.endpoints[4:]
	m.endpoints = slices.Concat(db, guest)
	require.NoError(t, m.apply(policy))
	m.expect("vm1>10.9.0.2:80", "web>10.9.0.2:80 vm2>10.9.0.2:80")
	before := m.shell(rules)
	require.Equal(t, 3, strings.Count(before, "return"), "one rule for the blocks, and one for the pods of each family")

	m.endpoints = slices.Concat(db, web, guest)
	require.NoError(t, m.apply(policy))
	m.expect("web>10.9.0.2:80 web>[fd00::2]:80", "guest>10.9.0.2:80")
	require.Equal(t, before, m.shell(rules), "a replaced rule would have a new handle")

	m.endpoints = slices.Concat(db, guest)
	require.NoError(t, m.apply(policy))
	m.expect("", "web>10.9.0.2:81 web>[fd00::2]:81")

	m.shell("nft flush ruleset") // nothing watches, so only the failure of the update reveals it
	m.endpoints = slices.Concat(db, web, guest)
	require.NoError(t, m.apply(policy))
	m.expect("web>10.9.0.2:80", "guest>10.9.0.2:80")

	m.table = NewTable("test")
	require.NoError(t, m.apply("podSelector: {matchLabels: {app: db}}"))
	require.NotContains(t, m.shell("nft list table inet test-policies"), "set ip-pods-", "an earlier agent's sets are deleted")
}

func TestRealOpenConnectionSurvivesAChange(t *testing.T) {
	needs.Isolation(t)
	m := newMachine(t)
	require.NoError(t, m.apply(onlyWebReachesDB))
	unshare.InNetwork(t, m.spaces["web"], func() {
		conn, err := net.Dial("tcp", "10.9.0.2:80")
		require.NoError(t, err)
		defer func() { _ = conn.Close() }()
		unshare.InNetwork(t, m.spaces["node"], func() { require.NoError(t, m.apply("policyTypes: [Ingress, Egress]")) })
		require.Eventually(t, func() bool { return echo.Passes(conn) }, time.Minute, time.Millisecond)
	})
	m.expect("", "web>10.9.0.2:80")
}

// connect opens a connection from web's port 4000 to db's port 82.
func (m *machine) connect() (client, server *net.TCPConn, err error) {
	var listener net.Listener
	unshare.InNetwork(m, m.spaces["db"], func() { listener, err = net.Listen("tcp", ":82") })
	require.NoError(m, err)
	defer func() { _ = listener.Close() }()
	var conn net.Conn
	unshare.InNetwork(m, m.spaces["web"], func() {
		conn, err = (&net.Dialer{LocalAddr: &net.TCPAddr{Port: 4000}, Timeout: 2 * time.Second}).Dial("tcp", "10.9.0.2:82")
	})
	if err != nil {
		return nil, nil, err
	}
	accepted, err := listener.Accept()
	require.NoError(m, err)
	m.Cleanup(func() { _, _ = conn.Close(), accepted.Close() })
	return conn.(*net.TCPConn), accepted.(*net.TCPConn), nil
}

func TestRealFirstPolicyLetsAServerKeepSending(t *testing.T) {
	needs.Isolation(t)
	m := newMachine(t)
	client, server, err := m.connect()
	require.NoError(t, err)
	require.NoError(t, m.apply("podSelector: {matchLabels: {app: web}}"))
	_, err = server.Write([]byte{1})
	require.NoError(t, errors.Join(err, client.SetDeadline(time.Now().Add(10*time.Second))))
	_, err = client.Read([]byte{0})
	require.NoError(t, err)
}

func TestRealConntrackEntryOpensNoConnection(t *testing.T) {
	needs.Isolation(t)
	m := newMachine(t)
	require.NoError(t, m.apply("ingress: [{}]"))
	client, server, err := m.connect()
	require.NoError(t, err)
	for _, conn := range []*net.TCPConn{client, server} { // in repair mode, a socket closes without a packet
		raw, err := conn.SyscallConn()
		require.NoError(t, err)
		require.NoError(t, raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_REPAIR, 1) }))
		require.NoError(t, errors.Join(err, conn.Close()))
	}
	require.NoError(t, m.apply(""))
	_, _, err = m.connect()
	require.ErrorContains(t, err, "timeout")
}

func TestRealFlushedRulesAreRepaired(t *testing.T) {
	needs.Isolation(t)
	m := newMachine(t)
	require.NoError(t, m.apply(onlyWebReachesDB))
	ctx, cancel := context.WithCancel(t.Context())
	changed := make(chan struct{}, 1)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel()
	watcher.Go(func() {
		unshare.InNetwork(t, m.spaces["node"], func() { m.table.Watch(ctx, func() { host.Notify(changed) }) })
	})
	<-changed
	m.shell("nft flush ruleset")
	<-changed
	require.NoError(t, m.apply(onlyWebReachesDB))
	m.expect("web>10.9.0.2:80", "guest>10.9.0.2:80")
}

// While the agent is down, the rules of Services translate queries to the machine's resolver, which is vm1 here.
func TestRealDNSRuleCoversTheFallback(t *testing.T) {
	needs.Isolation(t)
	m := newMachine(t)
	m.dns = netip.MustParseAddr("10.96.0.10")
	m.shell("nft 'add table ip services { chain c { type nat hook prerouting priority dstnat; ip daddr 10.96.0.10 dnat to 10.8.0.2; }; }'")
	const egressOfDB = "podSelector: {matchLabels: {app: db}}, policyTypes: [Egress], egress: "

	require.NoError(t, m.apply(egressOfDB+"[{to: [{namespaceSelector: {}, podSelector: {matchLabels: {k8s-app: kube-dns}}}]}]"))
	m.expect("db>10.96.0.10:80", "db>10.8.0.2:80")

	require.NoError(t, m.apply(egressOfDB+"[{to: [{podSelector: {}}]}]"))
	m.expect("web>10.96.0.10:80", "db>10.96.0.10:80")
}

func TestRealOtherPodNetworks(t *testing.T) {
	needs.Isolation(t)
	m := newMachine(t)
	m.attach("routed", "ip address add 10.7.0.1/30 dev routed", "10.7.0.1", "10.7.0.2/30")
	m.addPod("routed", "10.7.0.2")
	require.NoError(t, m.apply(""))
	m.expect("node>10.7.0.2:80", "web>10.7.0.2:80")

	m.shell("ip link add uplink link routed up type macvlan; ip address add 192.0.2.1/24 dev uplink")
	m.addPod("direct", "192.0.2.9")
	require.ErrorContains(t, m.apply(onlyWebReachesDB), "pod default/direct is on the interface uplink")
	m.expect("web>10.9.0.2:80", "guest>10.9.0.2:80")
}
