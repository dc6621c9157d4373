package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
	"nodelet.dev/nodelet/internal/test/unshare"
)

// inPrivateNetns reruns the test in a child process with a private network namespace, so that Service rules affect no
// other traffic. It returns true in the child.
func inPrivateNetns(t *testing.T) bool {
	t.Helper()
	if !unshare.Test(t, unshare.Network, binaryVariable+"="+binary(t)) {
		return false
	}
	require.NoError(t, unshare.SetUpNetwork())
	return true
}

// webService selects the pods of webServers, which serve their hostname and exit immediately on SIGTERM.
const webService = `
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports: [{port: 80, targetPort: http}]
`

func webServers(image, version string) string {
	return `
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 5
      containers:
      - name: server
        image: ` + image + `
        command: [sh, -c, "mkdir -p /www; hostname > /www/index.html; trap 'exit 0' TERM; httpd -f -p 8080 -h /www & wait"]
        env: [{name: VERSION, value: "` + version + `"}]
        ports: [{name: http, containerPort: 8080}]
        readinessProbe: {tcpSocket: {port: http}, periodSeconds: 1}
`
}

// webClient requests the Service by name in a loop.
const webClient = `
apiVersion: v1
kind: Pod
metadata: {name: caller}
spec:
  terminationGracePeriodSeconds: 1
  volumes: [{name: out, hostPath: {path: OUT}}]
  containers:
  - name: caller
    image: nodelet.local/busybox:1
    command:
    - sh
    - -c
    - |
      echo 192.0.2.9 mine >> /etc/hosts
      echo $WEB_SERVICE_HOST:$WEB_SERVICE_PORT > /out/variables
      while true; do wget -q -O - http://web >> /out/answers || echo failed >> /out/answers; done
    volumeMounts: [{name: out, mountPath: /out}]
`

// TestRealServices: no request to a Service fails while the agent is killed or the Deployment is updated.
func TestRealServices(t *testing.T) {
	needs.Isolation(t)
	if !inPrivateNetns(t) {
		return
	}
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		importImageTwo(t, c)
		n := newNode(t, bin, c.Endpoint())
		n.start()
		n.apply("service", webService)
		names := []string{"web-0", "web-1"}
		n.apply("servers", webServers(imageOne, "1"))
		for _, name := range names {
			n.awaitReady(name)
		}
		n.apply("caller", webClient)
		n.eventually("both pods respond", func() bool {
			answers := n.podOutput("answers")
			return slices.Contains(answers, "web-0") && slices.Contains(answers, "web-1")
		})
		requireProgress := func(what string) {
			t.Helper()
			before := len(n.podOutput("answers"))
			n.eventually("the client makes progress: "+what, func() bool { return len(n.podOutput("answers")) > before+50 })
			require.NotContains(t, n.podOutput("answers"), "failed", what)
		}
		require.Regexp(t, `^10\.\d+\.\d+\.\d+:80$`, n.podOutput("variables")[0])
		requireProgress("initially")

		n.kill()
		requireProgress("the agent is dead")
		n.start()
		n.awaitReady("web-0")
		requireProgress("the agent is back")

		n.apply("servers", webServers(imageTwo, "1"))
		for _, name := range names {
			n.await(name, "updated in place", func(p *corev1.Pod) bool { return statusOf(p, "server").Image == imageTwo && isReady(p) })
		}
		requireProgress("after the in-place updates")
		before := n.pods()
		n.apply("servers", webServers(imageTwo, "2"))
		for _, name := range names {
			n.await(name, "replaced", func(p *corev1.Pod) bool { return p.UID != before[name].UID && isReady(p) })
		}
		requireProgress("after the pods were replaced")
		require.Regexp(t, `default +web +ClusterIP +10\.\S+ +<none> +80/TCP +10\.\S+:8080,10\.\S+:8080`, n.output("services"))

		t.Logf("%d requests; new rules took %s", len(n.podOutput("answers")),
			regexp.MustCompile(`Applied the Service rules" took="[^"]*`).FindAllString(n.log(), -1))

		// Renaming the Service updates the hosts file, and preserves the container's own entries.
		n.apply("service", strings.Replace(webService, "{name: web}", "{name: site}", 1))
		hosts := filepath.Join(n.dir, "root", "pods", string(n.pods()["caller"].UID), "etc-hosts")
		n.eventually("the hosts file has the new name", func() bool {
			text, err := os.ReadFile(hosts)
			return err == nil && strings.Contains(string(text), "\tsite.default\tsite\n") && !strings.Contains(string(text), "web.default")
		})
		text, err := os.ReadFile(hosts)
		require.NoError(t, err)
		require.Contains(t, string(text), "192.0.2.9 mine\n")

		n.remove("service")
		n.eventually("the Service has no rules any more", func() bool {
			out, err := exec.CommandContext(t.Context(), "nft", "list", "ruleset").Output()
			return err == nil && !strings.Contains(string(out), "service/default/")
		})
	})
}
