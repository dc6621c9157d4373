package e2e

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/host/atomicfile"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// TestRealNetworkPolicyGuide follows the guide. A namespace is isolated from a pod's first packet on, also while the agent is down, after
// a flush of the rules, and after a power cut.
func TestRealNetworkPolicyGuide(t *testing.T) {
	needs.Isolation(t)
	withSimulatedLAN(t, func(t *testing.T, c *testenv.Containerd, n *node) {
		t.Helper()
		runShell(t, "echo 0 > /proc/sys/net/bridge/bridge-nf-call-iptables")
		reader := startReader(t, n)
		addPolicyPod(n, "shop", "cart", 30080)
		addPolicyPod(n, "blog", "posts", 30081)
		awaitConnections(n, "posts", "cart.shop", true)
		n.awaitLAN("30080")

		page := editedFile(t, "../../../docs/network-policies.md")
		reader.writeManifests(page)
		reader.followAll(page)
		addPolicyPod(n, "shop", "till", 30082)
		requireIsolation := func() {
			awaitConnections(n, "till", "cart.shop", true) // first, because a server that is down also fails
			awaitConnections(n, "cart", "cart.shop", true)
			awaitConnections(n, "posts", "cart.shop", false)
			awaitConnections(n, "till", "posts.blog", false)
			n.awaitLAN("30081")
			require.False(t, reachableFromLAN("192.0.2.1:30080"))
		}
		requireIsolation()
		require.Contains(t, reader.mustRun("nodelet exec -n shop till -- nslookup -type=a cart.shop.svc.cluster.local."), "Name:")

		n.kill()
		requireIsolation()
		n.start()
		runShell(t, "nft flush ruleset")
		awaitConnections(n, "posts", "cart.shop", false)

		before := n.awaitReady("till")
		n.cutPowerAndBoot(c)
		n.eventually("the pods restart and pass their probes", func() bool {
			p := n.pods()["till"]
			return isReady(&p) && containerID(&p, "main") != containerID(&before, "main") && n.isReady("cart") && n.isReady("posts")
		})
		requireIsolation()
		require.Equal(t, []string{"closed", "closed"}, n.podOutput("till.first"))
		require.Equal(t, []string{"open", "open"}, n.podOutput("posts.first"))
	})
}

// addPolicyPod starts a server with a node port and a probe. Its first act is to ping the LAN, with the result in NAME.first. It writes its
// address to NAME.ip. If the file NAME.to appears, the pod requests the host in that file, and writes the response or the error to
// NAME.result. Unlike exec, that works without the agent.
func addPolicyPod(n *node, namespace, name string, nodePort int) {
	n.t.Helper()
	n.apply(name, fmt.Sprintf(`
apiVersion: v1
kind: Service
metadata: {name: %[2]s, namespace: %[1]s}
spec: {type: NodePort, selector: {app: %[2]s}, ports: [{port: 80, nodePort: %[4]d}]}
---
apiVersion: v1
kind: Pod
metadata: {name: %[2]s, namespace: %[1]s, labels: {app: %[2]s}}
spec:
  terminationGracePeriodSeconds: 1
  volumes: [{name: out, hostPath: {path: OUT}}]
  containers:
  - name: main
    image: %[3]s
    volumeMounts: [{name: out, mountPath: /out}]
    readinessProbe: {httpGet: {port: 80}, periodSeconds: 1}
    command:
    - sh
    - -c
    - |
      if ping -c 1 -W 2 192.0.2.2; then echo open; else echo closed; fi | tail -n 1 >> /out/%[2]s.first
      mkdir -p /tmp/www; echo served | tee /tmp/www/index.html > /tmp/www/hosts; httpd -h /tmp/www; hostname -i > /out/%[2]s.ip
      while sleep 0.1; do
        mv /out/%[2]s.to /tmp/to 2> /dev/null || continue
        { timeout 1 wget -qO- http://$(cat /tmp/to) || echo "exit $?"; } > /out/%[2]s.new 2>&1
        mv /out/%[2]s.new /out/%[2]s.result
      done
`, namespace, name, imageOne, nodePort))
	n.awaitReady(name)
}

// awaitConnections waits until a client pod is served or times out, both by a Service NAME.NAMESPACE and at the address of its pod.
func awaitConnections(n *node, client, service string, allowed bool) {
	n.t.Helper()
	want := "exit 143" // of a request that timeout has ended
	if allowed {
		want = "served"
	}
	request := func(host string) string {
		path := filepath.Join(n.outDir, client)
		require.NoError(n.t, os.RemoveAll(path+".result"))
		require.NoError(n.t, atomicfile.Replace(path+".to", []byte(host), 0o644))
		var result []byte
		n.eventually(client+" completes a request", func() bool {
			var err error
			result, err = os.ReadFile(path + ".result")
			return err == nil
		})
		return string(result)
	}
	server, _, _ := strings.Cut(service, ".")
	n.eventually(fmt.Sprintf("%s to %s: %s", client, service, want), func() bool {
		address, err := netip.ParseAddr(strings.Join(n.podOutput(server+".ip"), ""))
		return err == nil && strings.Contains(request(service), want) && strings.Contains(request(address.String()), want)
	})
}
