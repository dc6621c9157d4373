package e2e

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netns"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"

	"nodelet.dev/nodelet/internal/controller/references"
	"nodelet.dev/nodelet/internal/network/policies"
	"nodelet.dev/nodelet/internal/source"
	"nodelet.dev/nodelet/internal/test/echo"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// TestInteropNetworkPolicies tries real connections under seeded random policies: with nodelet's rules alone, with those of kube-router
// alone, and with both. Each result must be the one that package policies predicts.
func TestInteropNetworkPolicies(t *testing.T) {
	needs.Isolation(t)
	program := os.Getenv("E2E_KUBE_ROUTER")
	if program == "" {
		t.Skip("run it with make test-interop")
	}
	const seeds = 40
	withSimulatedLAN(t, func(t *testing.T, c *testenv.Containerd, n *node) {
		t.Helper()
		image, err := testenv.KubeRouter(t.Context(), program)
		require.NoError(t, err)
		require.NoError(t, c.Import(t.Context(), map[string]v1.Image{"nodelet.local/kube-router:1": image}))
		n.configure("podAPIAccess: true\nroutedAccess: Pods\n")
		runShell(t, "echo 0 > /proc/sys/net/bridge/bridge-nf-call-iptables")
		n.start()
		lab := newPolicyLab(n, c)
		lab.compare("nodelet", seeds)

		runShell(t, "echo 1 > /proc/sys/net/bridge/bridge-nf-call-iptables")
		n.apply("kube-router", editedFile(t, "testdata/kube-router.yaml"))
		n.awaitReady("kube-router-0")
		lab.compare("both", seeds/4)

		n.stop()
		runShell(t, "nft list tables | grep -e -policies | while read table; do nft delete $table; done")
		n.wrapCommand = withoutPolicyRules
		n.start()
		lab.splitsPolicies = true
		lab.compare("kube-router", seeds)
		require.Contains(t, n.output("status", "-o", "json"), `"enforced": false`)
		require.NotContains(t, n.output("status"), "networkpolicy")
	})
}

// withoutPolicyRules gives the agent an nft that fails for the table of NetworkPolicies.
func withoutPolicyRules(t *testing.T, cmd *exec.Cmd) *exec.Cmd {
	t.Helper()
	nft, err := exec.LookPath("nft")
	require.NoError(t, err)
	dir := t.TempDir()
	script := fmt.Sprintf("#!/bin/sh\ninput=$(cat)\ncase $input in *-policies*) exit 1; esac\nprintf '%%s\\n' \"$input\" | %s \"$@\"\n", nft)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "nft"), []byte(script), 0o700))
	cmd.Env = append(cmd.Env, "PATH="+dir+":"+os.Getenv("PATH"))
	return cmd
}

// policyLab has pods in two namespaces and a host on the LAN, which all echo on the ports 80 to 82.
type policyLab struct {
	*node
	endpoints   []policies.Endpoint
	connections []labConnection
	// splitsPolicies applies one policy for each direction, which means the same. kube-router has one chain for both directions of a
	// policy, so between two pods that it selects, a rule for one direction also opens the other.
	splitsPolicies bool
}

type labConnection struct {
	name    string
	from    netns.NsHandle
	network string
	dialed  netip.AddrPort
	// client and server are the addresses after the translation of a Service.
	client netip.Addr
	server netip.AddrPort
}

// labHost is a pod or the host on the LAN. doors are the addresses that lead to one of its ports.
type labHost struct {
	name    string
	ns      netns.NsHandle
	address netip.Addr
	doors   map[netip.AddrPort]uint16
}

func newPolicyLab(n *node, c *testenv.Containerd) *policyLab {
	lab := &policyLab{node: n}
	n.apply("namespaces", "{apiVersion: v1, kind: Namespace, metadata: {name: red, labels: {team: a}}}\n---\n"+
		"{apiVersion: v1, kind: Namespace, metadata: {name: blue, labels: {team: b}}}")
	lan, err := netns.GetFromName("lan")
	require.NoError(n.t, err)
	hosts := []labHost{{name: "lan", ns: lan, address: netip.MustParseAddr("192.0.2.2"), doors: map[netip.AddrPort]uint16{}}}
	for i, labels := range []string{"app: web, tier: front", "app: db", "app: web", "app: db, tier: back", "app: job"} {
		hosts = append(hosts, lab.addPod(c, i, labels))
	}
	slices.SortFunc(lab.endpoints, func(a, b policies.Endpoint) int { return a.Address.Compare(b.Address) })
	for _, server := range hosts {
		n.t.Cleanup(func() { _ = server.ns.Close() })
		echo.Serve(n.t, server.ns, 80, 81, 82)
		for port := uint16(80); port <= 82; port++ {
			server.doors[netip.AddrPortFrom(server.address, port)] = port
		}
		for _, client := range hosts {
			lab.connect(client, server)
		}
	}
	return lab
}

// addPod starts a pod with a Service and a node port for its named port, whose number varies.
func (l *policyLab) addPod(c *testenv.Containerd, i int, labels string) labHost {
	name, port, clusterIP := fmt.Sprint("p", i), uint16(80+i%2), netip.AddrFrom4([4]byte{10, 96, 1, byte(1 + i)})
	l.apply(name, fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: %[1]s, namespace: %[2]s, labels: {pod: %[1]s, %[3]s}},
  spec: {terminationGracePeriodSeconds: 0, containers: [{name: main, image: "%[4]s", command: [sleep, "9999"],
    ports: [{name: main, containerPort: %[5]d}, {name: main-udp, containerPort: %[5]d, protocol: UDP}]}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: %[1]s, namespace: %[2]s}, spec: {type: NodePort, clusterIP: %[6]s, selector: {pod: %[1]s},
  ports: [{name: t, port: 90, targetPort: %[5]d, nodePort: %[7]d}, {name: u, port: 90, targetPort: %[5]d, nodePort: %[7]d, protocol: UDP}]}}
`, name, []string{"red", "blue"}[i/3], labels, imageOne, port, clusterIP, 30000+i))
	p := l.awaitReady(name)
	var pid int
	_, err := fmt.Sscanf(ctrLine(l.t, c, containerID(&p, "main")), "%s %d", new(string), &pid)
	require.NoError(l.t, err)
	ns, err := netns.GetFromPid(pid)
	require.NoError(l.t, err)
	address := netip.MustParseAddr(p.Status.PodIP)
	l.endpoints = append(l.endpoints, policies.Endpoint{Pod: &p, Address: address})
	nodePort := netip.AddrPortFrom(netip.MustParseAddr("192.0.2.1"), uint16(30000+i))
	return labHost{name: name, ns: ns, address: address, doors: map[netip.AddrPort]uint16{netip.AddrPortFrom(clusterIP, 90): port, nodePort: port}}
}

func (l *policyLab) connect(client, server labHost) {
	for door, port := range server.doors {
		if client.name == server.name || client.name == "lan" && door.Port() == 90 { // ClusterIPs are closed to the LAN
			continue
		}
		for _, network := range []string{"tcp", "udp"} {
			l.connections = append(l.connections, labConnection{
				name: fmt.Sprintf("%s %s to %s at %s", network, client.name, server.name, door), from: client.ns, network: network, dialed: door,
				client: client.address, server: netip.AddrPortFrom(server.address, port),
			})
		}
	}
}

// compare applies the policies of each seed, and waits until all connections behave as predicted.
func (l *policyLab) compare(enforcer string, seeds uint64) {
	open, closed := 0, 0
	for seed := range seeds {
		text := l.randomPolicies(rand.New(rand.NewPCG(seed, 0)))
		parsed := source.Parse("policies.yaml", []byte(text))
		require.Empty(l.t, parsed.Errors())
		set := policies.Set{Policies: policies.Of(parsed.StoredOnly), Namespaces: map[string]map[string]string{"red": {"team": "a"}, "blue": {"team": "b"}}}
		rules := set.Rules(l.endpoints, netip.Addr{})
		want := make([]bool, len(l.connections))
		for i, c := range l.connections {
			if want[i] = rules.Allows(c.client, c.server, corev1.Protocol(strings.ToUpper(c.network))); want[i] {
				open++
			} else {
				closed++
			}
		}
		if l.splitsPolicies {
			text = l.splitByDirection(set.Policies)
		}
		l.apply("policies", text)
		var wrong []string
		testenv.Poll(20*time.Second, 50*time.Millisecond, func() bool { wrong = l.differences(want); return len(wrong) == 0 })
		if len(wrong) > 0 {
			l.t.Errorf("%s, seed %d:\n%s\n%s", enforcer, seed, text, strings.Join(wrong, "\n"))
		}
	}
	l.t.Logf("%s: %d open and %d closed connections", enforcer, open, closed)
	require.Greater(l.t, 10*min(open, closed), open+closed, "the policies should decide both ways")
}

func (l *policyLab) splitByDirection(list []policies.Policy) string {
	var documents []string
	for _, p := range list {
		for i, direction := range p.Spec.PolicyTypes {
			half := networkingv1.NetworkPolicy{
				APIVersion: "networking.k8s.io/v1", Kind: "NetworkPolicy", Namespace: p.Key.Namespace, Name: fmt.Sprint(p.Key.Name, "-", i), Spec: p.Spec,
			}
			half.Spec.PolicyTypes = []networkingv1.PolicyType{direction}
			half.Annotations = map[string]string{references.AllowAnnotation: "true"}
			text, err := json.Marshal(half)
			require.NoError(l.t, err)
			documents = append(documents, "---\n"+string(text)+"\n")
		}
	}
	return "# one policy for each direction\n" + strings.Join(documents, "")
}

func (l *policyLab) differences(want []bool) (wrong []string) {
	got := make([]bool, len(want))
	var all sync.WaitGroup
	for i, c := range l.connections {
		all.Go(func() { got[i] = echo.Reaches(l.t, c.from, c.network, c.dialed) })
	}
	all.Wait()
	for i, c := range l.connections {
		if got[i] != want[i] {
			wrong = append(wrong, fmt.Sprintf("%s: open is %t", c.name, got[i]))
		}
	}
	return wrong
}

func (l *policyLab) randomPolicies(r *rand.Rand) string {
	one := func(choices ...string) string { return choices[r.IntN(len(choices))] }
	upTo := func(n int, element func() string) string {
		elements := make([]string, r.IntN(n+1))
		for i := range elements {
			elements[i] = element()
		}
		return "[" + strings.Join(elements, ", ") + "]"
	}
	pods := func() string {
		return "podSelector: " + one("{}", "{matchLabels: {app: web}}", "{matchLabels: {app: db}}", "{matchLabels: {app: absent}}",
			"{matchExpressions: [{key: tier, operator: Exists}]}", "{matchExpressions: [{key: app, operator: NotIn, values: [web]}]}")
	}
	peer := func() string {
		namespaces := "namespaceSelector: " + one("{}", "{matchLabels: {team: a}}", "{matchLabels: {kubernetes.io/metadata.name: blue}}")
		some := l.endpoints[r.IntN(len(l.endpoints))].Address.String() + "/32"
		block := "ipBlock: " + one("{cidr: 192.0.2.0/24}", "{cidr: "+some+"}", "{cidr: 0.0.0.0/0, except: ["+one(some, "192.0.2.0/28")+"]}")
		return "{" + one(pods(), namespaces, namespaces+", "+pods(), block) + "}"
	}
	port := func() string {
		return "{" + one("port: 80", "port: 81, protocol: UDP", "port: 81, endPort: 82", "protocol: UDP", "port: main", "port: main-udp, protocol: UDP") + "}"
	}
	rules := func(field string) string {
		return upTo(2, func() string { return "{" + field + ": " + upTo(2, peer) + ", ports: " + upTo(2, port) + "}" })
	}
	// Without the annotation, an edit after which a selector matches nothing is rejected as a typo.
	const intended = "annotations: {" + references.AllowAnnotation + `: "true"}`
	var text strings.Builder
	for i := range 1 + r.IntN(4) {
		fmt.Fprintf(&text, "---\n{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: n%d, namespace: %s, %s},\n",
			i, one("red", "blue"), intended)
		fmt.Fprintf(&text, "  spec: {%s, policyTypes: [%s],\n    ingress: %s,\n    egress: %s}}\n",
			pods(), one("", "Ingress", "Egress", "Ingress, Egress"), rules("from"), rules("to"))
	}
	return text.String()
}
