package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// hooksPod has hooks that log their start and then wait for a file.
const hooksPod = `
apiVersion: v1
kind: Pod
metadata: {name: hooked}
spec:
  terminationGracePeriodSeconds: 20
  volumes: [{name: out, hostPath: {path: OUT}}]
  initContainers:
  - name: side
    restartPolicy: Always
    image: nodelet.local/busybox:1
    command: [sh, -c, "trap 'echo side-term >> /out/log; exit 0' TERM; sleep 100000 & wait"]
    lifecycle: {preStop: {exec: {command: [sh, -c, "echo side-pre >> /out/log; touch /out/side-pre"]}}}
    volumeMounts: [{name: out, mountPath: /out}]
  containers:
  - name: web
    image: nodelet.local/busybox:1
    command: [sh, -c, "trap 'echo web-term >> /out/log; exit 0' TERM; echo web-start >> /out/log; httpd -f -p 8080 -h /out & sleep 100000 & wait"]
    ports: [{name: http, containerPort: 8080}]
    lifecycle:
      postStart: {exec: {command: [sh, -c, "echo web-post >> /out/log; until test -e /out/go; do sleep 0.05; done"]}}
      preStop: {exec: {command: [sh, -c, "echo web-pre >> /out/log; until test -e /out/drained; do sleep 0.05; done"]}}
    volumeMounts: [{name: out, mountPath: /out}]
  - name: later
    image: nodelet.local/busybox:1
    command: [sh, -c, "trap 'echo later-term >> /out/log; exit 0' TERM; echo later-start >> /out/log; sleep 100000 & wait"]
    lifecycle:
      postStart: {tcpSocket: {port: 8080}}
      preStop: {httpGet: {path: /log, port: 8080}}
    volumeMounts: [{name: out, mountPath: /out}]
`

// TestRealHooks runs lifecycle hooks in real containers, also across agent restarts.
func TestRealHooks(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		touch := func(name string) { require.NoError(t, os.WriteFile(filepath.Join(n.outDir, name), nil, 0o600)) }
		log := func() string { return strings.Join(n.podOutput("log"), " ") }
		n.start()
		n.apply("hooked", hooksPod)
		n.eventually("the postStart hook runs", func() bool { return strings.Contains(log(), "web-post") })
		p := n.pods()["hooked"]
		require.NotContains(t, log(), "later-start", "the next container waits for the hook")
		require.False(t, isReady(&p))

		// An agent restart interrupts the postStart hook, which does not run again.
		n.kill()
		n.start()
		n.awaitReady("hooked")
		require.Equal(t, 1, strings.Count(log(), "web-post"))
		n.eventually("an event reports it", func() bool { return strings.Contains(n.events(), "FailedPostStartHook PostStart hook was interrupted") })
		p = n.awaitReady("hooked")

		t.Run("an in-place image update runs the hooks", func(t *testing.T) {
			touch("go")
			importImageTwo(t, c)
			n.apply("hooked", strings.Replace(hooksPod, "name: later\n    image: nodelet.local/busybox:1", "name: later\n    image: nodelet.local/busybox:2", 1))
			n.await("hooked", "updated", func(p2 *corev1.Pod) bool { return restarts(p2, "later") == 1 && isReady(p2) })
			require.Contains(t, log(), "later-term")
			p2 := n.pods()["hooked"]
			require.Equal(t, containerID(&p, "web"), containerID(&p2, "web"))
		})
		t.Run("an interrupted preStop hook runs again", func(t *testing.T) {
			n.remove("hooked")
			n.eventually("the preStop hook runs", func() bool { return strings.Contains(log(), "web-pre") })
			n.eventually("the sidecar's preStop hook runs", func() bool { return strings.Contains(log(), "side-pre") })
			require.NotContains(t, log(), "side-term", "the sidecar stops last")
			n.kill()
			n.start()
			n.eventually("the preStop hook runs again", func() bool { return strings.Count(log(), "web-pre") == 2 })
			require.NotContains(t, log(), "web-term", "the signal waits for the hook")
			touch("drained")
			n.awaitGone("hooked")
			require.Equal(t, 2, strings.Count(log(), "web-pre"))
			require.Contains(t, log(), "web-term")
			require.Greater(t, strings.Index(log(), "side-term"), strings.Index(log(), "web-term"))
		})
		t.Run("a hook that exceeds the grace period does not prevent the stop", func(t *testing.T) {
			require.NoError(t, os.Remove(filepath.Join(n.outDir, "log")))
			require.NoError(t, os.Remove(filepath.Join(n.outDir, "drained")))
			n.apply("hooked", strings.Replace(hooksPod, "PeriodSeconds: 20", "PeriodSeconds: 3", 1))
			n.awaitReady("hooked")
			began := time.Now()
			n.remove("hooked")
			n.awaitGone("hooked")
			require.GreaterOrEqual(t, time.Since(began), 3*time.Second)
			require.Contains(t, n.events(), "PreStop hook did not finish within the grace period")
		})
		t.Run("an outage of the runtime does not use up the grace period", func(t *testing.T) {
			require.NoError(t, os.Remove(filepath.Join(n.outDir, "log")))
			touch("drained")
			n.apply("hooked", strings.Replace(hooksPod, "PeriodSeconds: 20", "PeriodSeconds: 5", 1))
			n.awaitReady("hooked")
			require.NoError(t, c.Kill9(t.Context()))
			n.remove("hooked")
			time.Sleep(7 * time.Second)
			require.NoError(t, c.Restart(t.Context()))
			n.awaitGone("hooked")
			require.Regexp(t, "web-pre.*web-term", log())
		})
		t.Run("a hook that fails restarts the container", func(t *testing.T) {
			n.apply("failing", `
apiVersion: v1
kind: Pod
metadata: {name: failing}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - name: web
    image: nodelet.local/busybox:1
    command: [sh, -c, "trap 'exit 0' TERM; sleep 100000 & wait"]
    lifecycle: {postStart: {exec: {command: [sh, -c, "exit 3"]}}}
`)
			n.await("failing", "restarted", func(p *corev1.Pod) bool { return restarts(p, "web") >= 1 })
			require.Contains(t, n.events(), `PostStart hook failed: command "sh -c exit 3" exited with 3`)
			n.remove("failing")
			n.awaitGone("failing")
		})
	})
}
