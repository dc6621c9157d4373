package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/host/atomicfile"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// TestInteropNetworkPolicyGuide follows the guide's recipe with kube-router. Two namespaces are isolated, also for a pod that starts
// later, while the agent is down, and after a power cut.
func TestInteropNetworkPolicyGuide(t *testing.T) {
	needs.Isolation(t)
	program := os.Getenv("E2E_KUBE_ROUTER")
	if program == "" {
		t.Skip("run it with make test-interop")
	}
	withSimulatedLAN(t, func(t *testing.T, c *testenv.Containerd, n *node) {
		t.Helper()
		image, err := testenv.KubeRouter(t.Context(), program)
		require.NoError(t, err)
		version := strings.TrimPrefix(filepath.Base(filepath.Dir(program)), "kube-router-")
		require.NoError(t, c.Import(t.Context(), map[string]v1.Image{"docker.io/cloudnativelabs/kube-router:" + version: image}))
		reader := startReader(t, n)
		addPolicyPod(n, "shop", "cart")
		addPolicyPod(n, "shop", "till")
		addPolicyPod(n, "blog", "posts")
		addPolicyPod(n, "blog", "feed")
		awaitConnections(n, "posts", "cart.shop", true)

		followPolicyGuide(reader)
		awaitIsolation := func() {
			awaitConnections(n, "till", "cart.shop", true) // first, because a server that is down also refuses connections
			awaitConnections(n, "feed", "posts.blog", true)
			awaitConnections(n, "posts", "cart.shop", false)
			awaitConnections(n, "cart", "posts.blog", false)
		}
		awaitIsolation()
		require.NotContains(t, n.output("status"), "not enforced")
		require.Contains(t, reader.mustRun("nodelet exec -n blog posts -- nslookup -type=a cart.shop.svc.cluster.local."), "Name:")

		addPolicyPod(n, "blog", "late")
		awaitConnections(n, "posts", "late.blog", true)
		awaitConnections(n, "late", "cart.shop", false)
		awaitConnections(n, "cart", "late.blog", false)

		n.kill()
		awaitIsolation()
		n.start()

		before := n.awaitReady("cart")
		n.cutPowerAndBoot(c)
		n.eventually("the server restarts and passes its probe", func() bool {
			p := n.pods()["cart"]
			return isReady(&p) && containerID(&p, "main") != containerID(&before, "main")
		})
		awaitIsolation()
	})
}

// followPolicyGuide runs the recipe. The test must not load modules or write to /etc, and the node has no systemd unit.
func followPolicyGuide(n *tutorialNode) {
	n.t.Helper()
	dropIns := filepath.Join(n.dir, "config.d")
	require.NoError(n.t, os.MkdirAll(dropIns, 0o755))
	page := editedFile(n.t, "../../../docs/security.md", "/etc/modules-load.d", n.workDir, "/etc/nodelet/config.d", dropIns)
	recipe := guideSection(n.t, page, "Isolate namespaces")
	n.functions = `modprobe() { test -d /proc/sys/net/bridge; }; `
	n.writeManifests(recipe)
	for _, step := range tutorialSteps(n.t, recipe) {
		if step.command == "sudo systemctl restart nodelet" {
			n.stop()
			n.start()
			n.eventually("the agent responds", func() bool { return n.pods() != nil })
			continue
		}
		n.follow(step)
	}
}

// addPolicyPod starts a server with a Service and a probe. The pod writes its address to NAME.ip. If the file NAME.to appears, the
// pod requests the host in that file, and writes the response or the error to NAME.result. Unlike exec, that works without the agent.
func addPolicyPod(n *node, namespace, name string) {
	n.t.Helper()
	n.apply(name, fmt.Sprintf(`
apiVersion: v1
kind: Service
metadata: {name: %[2]s, namespace: %[1]s}
spec: {selector: {app: %[2]s}, ports: [{port: 80}]}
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
      mkdir -p /tmp/www; echo served > /tmp/www/index.html; httpd -h /tmp/www; hostname -i > /out/%[2]s.ip
      while sleep 0.1; do
        mv /out/%[2]s.to /tmp/to 2> /dev/null || continue
        timeout 5 wget -qO- http://$(cat /tmp/to) > /out/%[2]s.new 2>&1
        mv /out/%[2]s.new /out/%[2]s.result
      done
`, namespace, name, imageOne))
	n.awaitReady(name)
}

// awaitConnections waits until a client pod is served or refused, both by a Service NAME.NAMESPACE and at the address of its pod.
func awaitConnections(n *node, client, service string, allowed bool) {
	n.t.Helper()
	want := "Connection refused"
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
		address := strings.Join(n.podOutput(server+".ip"), "")
		return strings.Contains(request(service), want) && strings.Contains(request(address), want)
	})
}
