package e2e

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/miekg/dns"
	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netns"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
	"nodelet.dev/nodelet/internal/test/unshare"
	"nodelet.dev/nodelet/runtime/fakecri"
)

const dnsServices = `
{apiVersion: v1, kind: Service, metadata: {name: db}, spec: {clusterIP: 10.96.1.1, selector: {app: db}, ports: [{name: http, port: 80}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: peers}, spec: {clusterIP: None, selector: {app: db}, ports: [{name: http, port: 80}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: alias}, spec: {type: ExternalName, externalName: www.example.test}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: peers
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: main
        image: nodelet.local/resolvers:1
        command:
        - sh
        - -c
        - |
          cat > /tmp/nginx.conf <<'END'
          daemon off; master_process off; pid /tmp/pid; error_log stderr; user root; events {}
          http {
            access_log off;
            resolver kube-dns.kube-system.svc.cluster.local valid=1s;
            server { listen 80; location / { return 200 "served for $host"; } }
            server { listen 81; location / { proxy_pass http://$arg_to; } }
          }
          END
          mkdir -p /var/lib/nginx; exec nginx -e stderr -c /tmp/nginx.conf
        readinessProbe: {tcpSocket: {port: 81}, periodSeconds: 1}
`

// resolverPod returns a pod with the glibc, musl and Go resolvers. more holds additional spec fields.
func resolverPod(name, more string) string {
	return fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: %s}, spec: {terminationGracePeriodSeconds: 1, %s
  containers: [{name: main, image: "nodelet.local/resolvers:1", command: [sh, -c, "trap exit TERM; sleep 9999 & wait"]}]}}`, name, more)
}

func importResolvers(t *testing.T, c *testenv.Containerd) {
	t.Helper()
	dir := t.TempDir()
	runShell(t, "musl-gcc -static -o "+dir+"/musl testdata/resolve.c; CGO_ENABLED=0 go build -trimpath -ldflags=-s -o "+dir+"/go ./testdata/resolve")
	nginx, err := filepath.Abs(repoRoot + "/bin/nginx/usr/sbin/nginx")
	require.NoError(t, err)
	image, err := testenv.ImageWithPrograms(t.Context(), "resolvers", dir+"/musl", dir+"/go", "/usr/bin/getent", nginx)
	require.NoError(t, err)
	require.NoError(t, c.Import(t.Context(), map[string]v1.Image{"nodelet.local/resolvers:1": image}))
}

// inNetns runs f in the network namespace at path.
func inNetns(t *testing.T, path string, f func()) {
	t.Helper()
	ns, err := netns.GetFromPath(path)
	require.NoError(t, err)
	unshare.InNetwork(t, ns, f)
	require.NoError(t, ns.Close())
}

// serveUpstream resolves www.example.test to address, on port 53 of every address of a network namespace.
func serveUpstream(t *testing.T, namespace, address string) {
	t.Helper()
	server := &dns.Server{Handler: dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		reply := new(dns.Msg).SetReply(query)
		reply.RecursionAvailable = true
		if q := query.Question[0]; q.Name != "www.example.test." {
			reply.Rcode = dns.RcodeNameError
		} else if q.Qtype == dns.TypeA {
			reply.Answer = []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: q.Name, Rrtype: q.Qtype, Class: q.Qclass}, A: net.ParseIP(address)}}
		}
		_ = w.WriteMsg(reply)
	})}
	tcp := &dns.Server{Handler: server.Handler}
	inNetns(t, namespace, func() {
		var err error
		server.PacketConn, err = net.ListenPacket("udp4", ":53")
		require.NoError(t, err)
		tcp.Listener, err = net.Listen("tcp4", ":53")
		require.NoError(t, err)
	})
	for _, s := range []*dns.Server{server, tcp} {
		go func() { _ = s.ActivateAndServe() }()
		t.Cleanup(func() { _ = s.Shutdown() })
	}
}

// podShell runs programs in the namespaces of a pod's container.
type podShell struct {
	t   *testing.T
	pid string
}

func (h podShell) run(namespaces string, args ...string) (string, error) {
	cmd := exec.CommandContext(h.t.Context(), "nsenter", append(strings.Fields(namespaces+" -t "+h.pid), args...)...)
	cmd.Env = []string{"PATH=/usr/local/bin:/bin:/usr/bin"}
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

func (h podShell) output(command string) string {
	h.t.Helper()
	out, err := h.run("-n -m", strings.Fields(command)...)
	require.NoError(h.t, err, "%s: %s", command, out)
	return out
}

// nameserver returns the first nameserver, or "": a read that overlaps an update can return only the start of the new content.
func (h podShell) nameserver() string {
	h.t.Helper()
	return strings.TrimPrefix(regexp.MustCompile(`nameserver \S+`).FindString(h.output("cat /etc/resolv.conf")), "nameserver ")
}

// dig sends a single query, so that a lost one fails the test.
func (h podShell) dig(query string) string {
	h.t.Helper()
	out, _ := h.run("-n", strings.Fields("dig +short +tries=1 +timeout=10 @"+h.nameserver()+" "+query)...)
	return out
}

// resolves checks a name with glibc, musl and Go.
func (h podShell) resolves(name, address string) {
	h.t.Helper()
	for _, program := range []string{"getent ahostsv4 ", "musl ", "go "} {
		require.Contains(h.t, h.output(program+name), address, program+name)
	}
}

// TestRealDNS queries the DNS server with the common resolvers, while the agent runs and after it was killed.
func TestRealDNS(t *testing.T) {
	needs.Isolation(t)
	withSimulatedLAN(t, func(t *testing.T, c *testenv.Containerd, n *node) {
		t.Helper()
		// A local resolver holds port 53 and stands in for systemd-resolved. The firewall blocks pod-to-host
		// connections.
		const viaStub, viaLAN, externalName = "198.51.100.1", "198.51.100.2", "www.example.test"
		serveUpstream(t, "/proc/thread-self/ns/net", viaStub)
		serveUpstream(t, "/run/netns/lan", viaLAN)
		runShell(t, `ip route add default via 192.0.2.2; iptables -A INPUT -i ndl+ -m conntrack --ctstate NEW -j DROP
			mkdir -p /run/systemd/resolve; echo nameserver 192.0.2.2 > /run/systemd/resolve/resolv.conf
			printf 'nameserver 127.0.0.53\nsearch corp.test\n' > /run/resolv.conf; mount --bind /run/resolv.conf /etc/resolv.conf`)
		importResolvers(t, c)
		shellInPod := func(name string) podShell {
			p := n.awaitReady(name)
			return podShell{t, pidOf(t, c, containerID(&p, "main"))}
		}
		serving := func() bool { return exec.Command("sh", "-c", "ip route | grep -q nldns").Run() == nil }

		// A configured clusterDNS turns the server off, and turning it on restarts no pod.
		n.configure("resolvConf: /etc/resolv.conf\nclusterDNS: [192.0.2.2]\n")
		n.start()
		n.apply("old", resolverPod("old", ""))
		old := shellInPod("old")
		require.False(t, serving())
		require.Equal(t, "192.0.2.2", old.nameserver())
		n.stop()
		n.configure("resolvConf: /etc/resolv.conf\n")
		n.start()
		n.apply("host", resolverPod("host", "hostNetwork: true, dnsPolicy: ClusterFirstWithHostNet,"))
		n.apply("client", resolverPod("client", `initContainers: [{name: wait, image: "nodelet.local/busybox:1",
  command: [sh, -c, "until nslookup db; do echo waiting; sleep 0.2; done"]}],`))
		n.await("client", "the init container runs", func(p *corev1.Pod) bool { return statusOf(p, "wait").State.Running != nil })
		n.eventually("the name is unknown", func() bool { return strings.Contains(n.output("logs", "client", "-c", "wait"), "waiting") })
		require.NotRegexp(t, "refused|timed out", n.output("logs", "client", "-c", "wait"))
		n.apply("services", dnsServices)
		client, host, db := shellInPod("client"), shellInPod("host"), shellInPod("db-0")
		server, dbIP := client.nameserver(), n.pods()["db-0"].Status.PodIP
		require.Equal(t, old, shellInPod("old"))
		n.eventually("the existing pod switches to the node's DNS server", func() bool { return old.nameserver() == server })
		require.Contains(t, client.output("cat /etc/resolv.conf"), "search default.svc.cluster.local svc.cluster.local cluster.local corp.test")

		const domain = ".default.svc.cluster.local."
		n.eventually("the headless Service resolves", func() bool { return client.dig("peers"+domain) == dbIP })
		for query, want := range map[string]string{
			"+tcp db" + domain: "10.96.1.1", "SRV _http._tcp.db" + domain: "0 100 80 db" + domain, "-x 10.96.1.1": "db" + domain,
			"SRV _http._tcp.peers" + domain: "0 100 80 db-0.peers" + domain, "-x " + dbIP: "db-0.peers" + domain,
			"alias" + domain: externalName + ".\n" + viaStub, "+tcp " + externalName: viaStub, "kube-dns.kube-system.svc.cluster.local": server,
		} {
			require.Equal(t, want, client.dig(query), query)
		}
		// The hosts file has neither of the first two names.
		for _, h := range []podShell{client, host} {
			h.resolves(strings.ReplaceAll(dbIP, ".", "-")+".default.pod", dbIP)
			h.resolves("db"+domain, "10.96.1.1")
			h.resolves(externalName, viaStub)
		}
		require.Equal(t, "served for db.default.svc.cluster.local", db.output("wget -qO- http://127.0.0.1:81/?to=db.default.svc.cluster.local"))
		requireClosedToLAN(t, server)
		testSecondAgentDNS(t, n.bin, server)

		// Like nginx, this client keeps its socket.
		var conn *dns.Conn
		inNetns(t, "/proc/"+client.pid+"/ns/net", func() {
			var err error
			conn, err = dns.Dial("udp", server+":53")
			require.NoError(t, err)
			idle, err := net.Dial("tcp", server+":53") // must not delay the fallback
			require.NoError(t, err)
			t.Cleanup(func() { _, _ = conn.Close(), idle.Close() })
		})
		awaitAnswer := func(want string) {
			n.eventually("the reused socket gets "+want, func() bool {
				reply, _, err := (&dns.Client{Timeout: 200 * time.Millisecond}).ExchangeWithConn(new(dns.Msg).SetQuestion(externalName+".", dns.TypeA), conn)
				return err == nil && strings.Contains(reply.String(), want)
			})
		}
		awaitAnswer(viaStub)
		n.kill()
		killed := time.Now()
		awaitAnswer(viaLAN)
		t.Logf("the fallback answered %v after the kill", time.Since(killed))
		require.Less(t, time.Since(killed), 15*time.Second, "the conntrack entry must be deleted instead of timing out")
		for _, h := range []podShell{client, host} {
			require.Equal(t, viaLAN, h.dig(externalName))
			require.Equal(t, viaLAN, h.dig("+tcp "+externalName))
			require.Contains(t, h.output("nslookup "+externalName), viaLAN)
			h.resolves(externalName, viaLAN)
			h.resolves("db", "10.96.1.1")
			h.resolves("db-0.peers.default.svc.cluster.local", dbIP)
		}
		requireClosedToLAN(t, server)

		n.start()
		awaitAnswer(viaStub)
		runShell(t, "nft flush ruleset; echo nameserver 192.0.2.2 > /run/resolv.conf")
		awaitAnswer(viaLAN)
		n.eventually("the rules are repaired", func() bool { return exec.Command("sh", "-c", "nft list tables | grep -q nodelet").Run() == nil })
		require.Contains(t, client.output("nslookup db"), "10.96.1.1")

		// A Service can take the server's address and name.
		n.apply("own", fmt.Sprintf(`{apiVersion: v1, kind: Service, metadata: {name: same}, spec: {clusterIP: %s, selector: {app: db}, ports: [{port: 80}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: kube-dns, namespace: kube-system}, spec: {clusterIP: 10.96.1.2, ports: [{port: 53}]}}`, server))
		n.eventually("the name resolves to the Service", func() bool { return client.dig("kube-dns.kube-system.svc.cluster.local") == "10.96.1.2" })
		require.Equal(t, "served for same", client.output("wget -qO- http://same"))

		// Pods still resolve external names when the server is turned off.
		n.stop()
		n.configure("resolvConf: /etc/resolv.conf\nservices: {enabled: false}\n")
		n.start()
		n.eventually("the Services are gone", func() bool { return !strings.Contains(client.output("cat /etc/hosts"), "10.96.1.1") })
		require.False(t, serving())
		client.resolves(externalName, viaLAN)
		require.Equal(t, client, shellInPod("client"))
		n.removeAllPods()
		n.stop()
		runShell(t, "! nft list tables | grep nodelet")
	})
}

// requireClosedToLAN checks that the DNS server ignores another LAN host, which uses the node as its default gateway.
func requireClosedToLAN(t *testing.T, server string) {
	t.Helper()
	for _, network := range []string{"udp", "tcp"} {
		inNetns(t, "/run/netns/lan", func() {
			_, _, err := (&dns.Client{Net: network, Timeout: 300 * time.Millisecond}).Exchange(
				new(dns.Msg).SetQuestion("www.example.test.", dns.TypeA), server+":53")
			require.Error(t, err, network)
		})
	}
}

// testSecondAgentDNS checks that a second agent on the host gets its own DNS server address, and uses the host's resolvers
// without nft.
func testSecondAgentDNS(t *testing.T, bin, first string) {
	t.Helper()
	n := newNodeWithoutRuntime(t, bin)
	n.configure("resolvConf: /etc/resolv.conf\n")
	cri := fakecri.New(fakecri.Options{PullAny: true, LogFiles: true})
	require.NoError(t, cri.Listen(strings.TrimPrefix(n.endpoint, "unix://")))
	t.Cleanup(cri.Close)
	nameserverOf := func(name string) string {
		n.apply(name, fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: %s}, spec: {restartPolicy: Never,
  containers: [{name: main, image: "nodelet.local/busybox:1", command: [cat, /etc/resolv.conf]}]}}`, name))
		n.await(name, "succeeded", func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodSucceeded })
		return regexp.MustCompile(`nameserver (\S+)`).FindStringSubmatch(n.output("logs", name))[1]
	}
	n.wrapCommand = func(_ *testing.T, cmd *exec.Cmd) *exec.Cmd { cmd.Env = append(cmd.Env, "PATH="+os.DevNull); return cmd }
	n.start()
	require.Equal(t, "192.0.2.2", nameserverOf("without"))
	require.Contains(t, strings.Join(n.nodeEvents("DNSUnavailable"), "\n"), "the program nft is missing")
	n.stop()
	n.wrapCommand = nil
	n.start()
	second := nameserverOf("with")
	for _, server := range []string{first, second} {
		reply, err := dns.Exchange(new(dns.Msg).SetQuestion("kube-dns.kube-system.svc.cluster.local.", dns.TypeA), server+":53")
		require.NoError(t, err)
		require.Equal(t, server, reply.Answer[0].(*dns.A).A.String())
	}
	require.NotEqual(t, first, second)
	n.removeAllPods()
	n.stop()
}

// TestRealDNSWithoutGateway: a pod whose traffic bypasses the node keeps the machine's resolvers.
func TestRealDNSWithoutGateway(t *testing.T) {
	needs.Isolation(t)
	withSimulatedLAN(t, func(t *testing.T, c *testenv.Containerd, n *node) {
		t.Helper()
		runShell(t, `echo nameserver 192.0.2.2 > /run/resolv.conf; sed -i -E 's/("isGateway": *)true/\1false/' `+c.CNIConfig())
		require.NoError(t, c.Kill9(t.Context()))
		require.NoError(t, c.Restart(t.Context()))
		n.configure("resolvConf: /run/resolv.conf\n")
		n.start()
		n.apply("direct", strings.Replace(resolverPod("direct", ""), "resolvers:1", "busybox:1", 1))
		p := n.awaitReady("direct")
		require.Equal(t, "192.0.2.2", podShell{t, pidOf(t, c, containerID(&p, "main"))}.nameserver())
	})
}

// A start script that edits both files, as a VPN client's script does, must find them as in a new pod after a swap.
func TestRealSwapUndoesEditsOfNetworkFiles(t *testing.T) {
	needs.Isolation(t)
	if !inPrivateNetns(t) {
		return
	}
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		importImageTwo(t, c)
		n := newNode(t, bin, c.Endpoint())
		n.start()
		const manifest = `{apiVersion: v1, kind: Pod, metadata: {name: %s}, spec: {terminationGracePeriodSeconds: 1,
  dnsPolicy: None, dnsConfig: {nameservers: [192.0.2.53]}, containers: [{name: main, image: %q, command: [sh, -c,
    "echo options rotate >> /etc/resolv.conf; echo 192.0.2.9 mine >> /etc/hosts;
    cat /etc/resolv.conf /etc/hosts; echo end; sleep 9999"]}, %s]}}`
		others := map[string]string{"alone": "", "shared": fmt.Sprintf(`{name: vpn, image: %q, command: [sleep, "9999"]}`, imageOne)}
		for name, edits := range map[string]int{"alone": 1, "shared": 2} {
			var log string
			for restarts, image := range []string{imageOne, imageTwo} {
				n.apply(name, fmt.Sprintf(manifest, name, image, others[name]))
				n.await(name, "the container runs", func(p *corev1.Pod) bool {
					return statusOf(p, "main").State.Running != nil && int(statusOf(p, "main").RestartCount) == restarts
				})
				n.eventually("the script has ended", func() bool { log = n.output("logs", name, "-c", "main"); return strings.HasSuffix(log, "end\n") })
			}
			require.Contains(t, log, "nameserver 192.0.2.53")
			require.Equal(t, edits, strings.Count(log, "options rotate"), log)
			require.Equal(t, 1, strings.Count(log, "mine"), log)
		}
		n.removeAllPods()
	})
}
