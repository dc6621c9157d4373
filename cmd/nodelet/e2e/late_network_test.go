package e2e

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

const hostNetworkServer = `
apiVersion: v1
kind: Pod
metadata: {name: hub, labels: {app: hub}}
spec:
  hostNetwork: true
  terminationGracePeriodSeconds: 1
  containers:
  - name: main
    image: nodelet.local/busybox:1
    command: [sh, -c, "trap exit TERM; httpd -f -v -p 0.0.0.0:8123 -h /etc & wait"]
    livenessProbe: {httpGet: {port: 8123, path: /hosts}, periodSeconds: 1, failureThreshold: 10}
---
{apiVersion: v1, kind: Service, metadata: {name: hub}, spec: {clusterIP: 10.96.1.1, selector: {app: hub}, ports: [{port: 80, targetPort: 8123}]}}
`

// connects reports whether a network namespace reaches a TCP address.
func connects(t *testing.T, namespace, address string) (ok bool) {
	t.Helper()
	inNetns(t, namespace, func() {
		conn, err := net.DialTimeout("tcp", address, 500*time.Millisecond)
		ok = err == nil && conn.Close() == nil
	})
	return ok
}

// TestRealLateNetwork starts without an address or a resolv.conf. Both then appear and change, and no container restarts.
func TestRealLateNetwork(t *testing.T) {
	needs.Isolation(t)
	withSimulatedLAN(t, func(t *testing.T, c *testenv.Containerd, n *node) {
		t.Helper()
		runShell(t, "ip address flush dev lan; ln -s manager/resolv.conf /run/resolv.conf")
		n.configure("resolvConf: /run/resolv.conf\n")
		n.start()
		n.apply("hub", hostNetworkServer)
		require.Equal(t, "127.0.0.1", n.awaitReady("hub").Status.HostIP)
		start := func(name, more string) podShell {
			n.apply(name, strings.Replace(resolverPod(name, more), "resolvers:1", "busybox:1", 1))
			p := n.awaitReady(name)
			return podShell{t, pidOf(t, c, containerID(&p, "main"))}
		}
		first, inherits := start("first", ""), start("inherits", "dnsPolicy: Default,")
		server := first.nameserver()
		require.NotEmpty(t, server)
		require.Equal(t, server, inherits.nameserver(), "the node's DNS server is used while the host has no resolvers")

		for _, step := range []struct{ script, address string }{
			{"ip address add 192.0.2.1/24 dev lan", "192.0.2.1"},
			{"ip link add wan type veth peer name modem; ip link set wan up; ip link set modem up; ip address add 203.0.113.7/24 dev wan; ip route add default dev wan", "203.0.113.7"},
			{"ip link delete wan", "192.0.2.1"},
		} {
			runShell(t, step.script)
			n.await("hub", "it has "+step.address, func(p *corev1.Pod) bool { return p.Status.HostIP == step.address && p.Status.PodIP == step.address })
			logged := len(n.output("logs", "hub"))
			n.eventually("the probe uses the new address", func() bool { return strings.Contains(n.output("logs", "hub")[logged:], step.address+":") })
			require.Contains(t, n.output("services"), step.address+":8123")
			for _, client := range []string{"thread-self", first.pid} {
				n.eventually("the Service answers", func() bool { return connects(t, "/proc/"+client+"/ns/net", "10.96.1.1:80") })
			}
		}

		runShell(t, `mkdir -p /run/manager /run/systemd/resolve; echo nameserver 192.0.2.2 > /run/systemd/resolve/resolv.conf
			printf 'nameserver 127.0.0.53\nsearch corp.test\n' > /run/manager/resolv.conf`)
		n.eventually("the pods have the new settings", func() bool {
			return inherits.nameserver() == "192.0.2.2" && strings.Contains(first.output("cat /etc/resolv.conf"), "cluster.local corp.test")
		})
		n.kill()
		require.True(t, connects(t, "/proc/thread-self/ns/net", "10.96.1.1:80"), "the Service works without an agent or a default route")
		require.NoError(t, c.Kill9(t.Context()))
		require.NoError(t, c.Restart(t.Context()))
		runShell(t, "echo nameserver 192.0.2.3 > /run/systemd/resolve/resolv.conf")
		n.start()
		n.eventually("the restarted agent updates resolv.conf", func() bool { return inherits.nameserver() == "192.0.2.3" })
		require.Equal(t, server, first.nameserver())
		for name, p := range n.pods() {
			require.Zero(t, statusOf(&p, "main").RestartCount, name)
		}
		n.removeAllPods()
		n.stop()
		runShell(t, "! ip route show table all | grep 10.96.")
	})
}

// TestRealRoutedAccess connects from another LAN host that uses the node as its default gateway.
func TestRealRoutedAccess(t *testing.T) {
	needs.Isolation(t)
	withSimulatedLAN(t, func(t *testing.T, c *testenv.Containerd, n *node) {
		t.Helper()
		const lan, withoutDNS = "/run/netns/lan", "clusterDNS: [192.0.2.2]\n"
		n.configure(withoutDNS)
		n.start()
		n.apply("web", httpPod("web", 8080)+`---
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {type: NodePort, clusterIP: 10.96.1.1, selector: {app: web}, ports: [{port: 80, nodePort: 30080}]}}`)
		n.apply("client", strings.Replace(resolverPod("client", ""), "resolvers:1", "busybox:1", 1))
		web, client := n.awaitReady("web").Status.PodIP+":80", n.awaitReady("client")
		for _, step := range []struct {
			setting        string
			pod, clusterIP bool
		}{{"", false, false}, {"routedAccess: Pods", true, false}, {"routedAccess: All", true, true}, {"routedAccess: None", false, false}} {
			n.configure(withoutDNS + step.setting)
			n.reload()
			n.eventually(step.setting+" applies", func() bool {
				return connects(t, lan, "192.0.2.1:30080") && connects(t, lan, web) == step.pod && connects(t, lan, "10.96.1.1:80") == step.clusterIP
			})
			require.True(t, connects(t, lan, "192.0.2.1:8080"), "the host port")
			for _, local := range []string{"thread-self", pidOf(t, c, containerID(&client, "main"))} {
				for _, address := range []string{web, "10.96.1.1:80"} {
					n.eventually(local+" reaches "+address, func() bool { return connects(t, "/proc/"+local+"/ns/net", address) })
				}
			}
		}
		n.apply("web", httpPod("web", 8080))
		n.eventually("the Service is gone", func() bool { return !connects(t, lan, "192.0.2.1:30080") })
		n.stop()
		require.False(t, connects(t, lan, web), "pod IPs stay blocked without Services, DNS or an agent")
		n.start()
		n.awaitReady("web")
	})
}

// TestRealBlockUplinkRouting runs an agent without pods and Services, whose default route appears late.
func TestRealBlockUplinkRouting(t *testing.T) {
	needs.Isolation(t)
	withSimulatedLAN(t, func(t *testing.T, _ *testenv.Containerd, n *node) {
		t.Helper()
		runShell(t, `sysctl -w net.ipv4.ip_forward=1; ip netns add private; ip link add private type veth peer name eth0 netns private
			ip address add 203.0.113.1/24 dev private; ip link set private up; ip -n private address add 203.0.113.2/24 dev eth0
			ip -n private link set eth0 up; ip -n private route add default via 203.0.113.1`)
		inNetns(t, "/run/netns/private", func() {
			server, err := net.Listen("tcp4", "203.0.113.2:80")
			require.NoError(t, err)
			t.Cleanup(func() { _ = server.Close() })
		})
		routes := func() bool { return connects(t, "/run/netns/lan", "203.0.113.2:80") }
		n.configure("blockUplinkRouting: true\n")
		n.start()
		n.eventually("a machine without a default route has no uplink", routes)
		runShell(t, "ip route add default via 192.0.2.2")
		n.eventually("the uplink is closed", func() bool { return !routes() })
		for _, blocks := range []bool{false, true} {
			n.configure(fmt.Sprintln("blockUplinkRouting:", blocks))
			n.reload()
			n.eventually("the reload applies", func() bool { return routes() != blocks })
		}
		n.stop()
		require.False(t, routes(), "the rules stay without an agent")
	})
}

// TestRealIPv6OnlyDNS: the node's DNS server is IPv4, so the pod gets the machine's IPv6 resolvers.
func TestRealIPv6OnlyDNS(t *testing.T) {
	needs.Isolation(t)
	withSimulatedLAN(t, func(t *testing.T, c *testenv.Containerd, n *node) {
		t.Helper()
		runShell(t, `printf 'nameserver 192.0.2.2\nnameserver 2001:db8::2\n' > /run/resolv.conf; sysctl -w net.ipv6.conf.default.accept_dad=0
			sed -i -E 's|("subnet": *)"[^"]*"|\1"fd00:88::/64"|; s|0.0.0.0/0|::/0|; s|("ipMasq": *)true|\1false|' `+c.CNIConfig())
		require.NoError(t, c.Kill9(t.Context()))
		require.NoError(t, c.Restart(t.Context()))
		n.configure("resolvConf: /run/resolv.conf\n")
		n.start()
		n.apply("six", `{apiVersion: v1, kind: Pod, metadata: {name: six}, spec: {restartPolicy: Never,
  containers: [{name: main, image: "nodelet.local/busybox:1", command: [grep, nameserver, /etc/resolv.conf]}]}}`)
		n.await("six", "succeeded", func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodSucceeded })
		require.Equal(t, "nameserver 2001:db8::2", strings.TrimSpace(n.output("logs", "six")))
	})
}
