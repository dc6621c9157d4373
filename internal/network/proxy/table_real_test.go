package proxy

import (
	"net/netip"
	"os"
	"os/exec"
	goruntime "runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/test/needs"
)

func podAt(name, ip string) services.Pod {
	return services.Pod{
		Pod:     &corev1.Pod{Namespace: "shop", Name: name, UID: types.UID(name), Labels: map[string]string{"app": "web"}},
		Address: addr(ip), Ready: true,
	}
}

// service returns a LoadBalancer with its address and its ports on the host.
func service(ports ...corev1.ServicePort) services.Service {
	s := &corev1.Service{
		Namespace: "shop", Name: "web",
		Spec: corev1.ServiceSpec{
			Type: corev1.ServiceTypeLoadBalancer, ClusterIP: "10.96.0.10", Selector: map[string]string{"app": "web"}, Ports: ports,
		},
	}
	return services.Allocate([]*corev1.Service{s}, nil, services.Ranges{ClusterIPs: netip.MustParsePrefix("10.96.0.0/12")})[0]
}

// TestRealTable routes traffic between network namespaces, with and without br_netfilter.
func TestRealTable(t *testing.T) {
	needs.Isolation(t)
	const sysctl = "/proc/sys/net/bridge/bridge-nf-call-iptables"
	for _, filter := range []string{"1", "0"} {
		t.Run("bridge-nf-call-iptables="+filter, func(t *testing.T) {
			l := newTestNetwork(t)
			if _, err := os.Stat(sysctl); err == nil {
				require.NoError(t, os.WriteFile(sysctl, []byte(filter), 0o600))
			} else if filter == "1" {
				needs.Missing(t, "the kernel has no module br_netfilter")
			}
			web := corev1.ServicePort{Protocol: corev1.ProtocolTCP, Port: 80, NodePort: 30080, TargetPort: intstr.FromInt32(8080)}
			ssh := corev1.ServicePort{Protocol: corev1.ProtocolTCP, Port: 22, TargetPort: intstr.FromInt32(8080)}
			dns := corev1.ServicePort{Protocol: corev1.ProtocolUDP, Port: 53, TargetPort: intstr.FromInt32(5353)}
			s := service(web, ssh, dns)
			a, b := podAt("a", l.a.ip), podAt("b", l.b.ip)
			for _, p := range []struct {
				peer
				name string
			}{{l.a, "a"}, {l.b, "b"}} {
				l.serve(p.ns, p.name, "tcp", 8080)
				l.serve(p.ns, p.name, "udp", 5353)
			}
			l.serve(l.node, "sshd", "tcp", 22)
			table := NewTable("nodelet")
			apply := func(pods ...services.Pod) {
				t.Helper()
				require.NoError(t, table.Apply(t.Context(), services.Resolve([]services.Service{s}, pods, nil)))
			}
			apply(a, b)

			listening := table.Listening()
			require.True(t, listening[services.LocalPort{Protocol: corev1.ProtocolTCP, Port: 22}])
			require.Len(t, listening, 1)

			// From another pod, from an endpoint, from the host and from outside.
			for _, from := range []peer{l.c, l.a, {ns: l.node}} {
				found := l.countReplies(from.ns, "10.96.0.10:80")
				require.Equal(t, 30, found["a"]+found["b"], "%v", found)
				require.Len(t, found, 2)
			}
			for _, address := range []string{"192.0.2.1:30080", "192.0.2.1:80"} {
				found := l.countReplies(l.client.ns, address)
				require.Equal(t, 30, found["a"]+found["b"], "%v", found)
			}
			require.Contains(t, l.request(l.client.ns, "192.0.2.1:80"), " 192.0.2.2", "the client IP is preserved")
			if filter == "1" {
				require.Contains(t, l.request(l.c.ns, "10.96.0.10:80"), " "+l.c.ip, "the client IP is preserved")
			}
			require.Contains(t, l.request(l.client.ns, "192.0.2.1:22"), "sshd", "a host process keeps its port")
			require.Contains(t, l.request(l.c.ns, "10.96.0.10:81"), "refused")

			// An active UDP flow moves to another pod when its endpoint is removed.
			send := l.udpClient(l.c.ns, "10.96.0.10:53")
			first := send()
			require.Contains(t, []string{"a", "b"}, first)
			remaining := map[string]services.Pod{"a": b, "b": a}[first]
			apply(remaining)
			require.Equal(t, remaining.Name, send())
			require.Equal(t, map[string]int{remaining.Name: 30}, l.countReplies(l.c.ns, "10.96.0.10:80"))

			apply()
			for _, from := range []peer{l.c, {ns: l.node}} {
				require.Contains(t, l.request(from.ns, "10.96.0.10:80"), "refused")
			}

			// Connections wait for a pod that is expected.
			states := services.Resolve([]services.Service{s}, nil, nil)
			states[0].AwaitingEndpoints = true
			require.NoError(t, table.Apply(t.Context(), states))
			responses := make(chan string, 3)
			for from, address := range map[*peer]string{&l.c: "10.96.0.10:80", {ns: l.node}: "10.96.0.10:80", &l.client: "192.0.2.1:30080"} {
				go func() {
					goruntime.LockOSThread() // never unlocked, because it changes the namespace
					responses <- l.request(from.ns, address)
				}()
			}
			time.Sleep(time.Second / 4)
			require.Empty(t, responses)
			apply(a)
			for range cap(responses) {
				require.Contains(t, <-responses, "a ")
			}

			s.Spec.SessionAffinity = corev1.ServiceAffinityClientIP
			apply(a, b)
			require.Len(t, l.countReplies(l.c.ns, "10.96.0.10:80"), 1)

			require.Empty(t, table.Check())
			require.NoError(t, exec.CommandContext(t.Context(), "nft", "flush", "ruleset").Run())
			require.Empty(t, table.Check())
			apply(a, b)
			require.Len(t, l.countReplies(l.c.ns, "10.96.0.10:80"), 1)

			cilium := &netlink.Bridge{Name: "cilium_host"}
			require.NoError(t, netlink.LinkAdd(cilium))
			require.Equal(t, "Cilium", table.Check().Name)
			require.NoError(t, netlink.LinkDel(cilium))
			require.NoError(t, exec.CommandContext(t.Context(), "iptables", "-t", "nat", "-N", "KUBE-SERVICES").Run())
			require.Equal(t, "kube-proxy", table.Check().Name)
			require.NoError(t, table.Apply(t.Context(), nil))
			require.Error(t, exec.CommandContext(t.Context(), "nft", "list", "table", "ip", "nodelet").Run(), "the table is deleted")
			require.NoError(t, exec.CommandContext(t.Context(), "iptables", "-t", "nat", "-S", "KUBE-SERVICES").Run(), "foreign rules are preserved")
		})
	}
}
