package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// probedPod has probes that depend on files that the test creates and removes.
const probedPod = `
apiVersion: v1
kind: Pod
metadata: {name: shop}
spec:
  terminationGracePeriodSeconds: 1
  volumes: [{name: out, hostPath: {path: OUT}}]
  initContainers:
  - name: side
    restartPolicy: Always
    image: nodelet.local/busybox:1
    command: [sh, -c, "trap 'exit 0' TERM; sleep 100000 & wait"]
    startupProbe: {exec: {command: [test, -e, /out/side]}, periodSeconds: 1, failureThreshold: 100}
    volumeMounts: [{name: out, mountPath: /out}]
  containers:
  - name: main
    image: nodelet.local/busybox:1
    command: [sh, -c, "trap 'exit 0' TERM; httpd -f -p 8080 -h /out & sleep 100000 & wait"]
    ports: [{name: web, containerPort: 8080}]
    startupProbe:
      exec: {command: [sh, -c, "echo asked >> /out/startup; test -e /out/up"]}
      periodSeconds: 1
      failureThreshold: 100
    readinessProbe: {httpGet: {path: /ready, port: web}, periodSeconds: 1, failureThreshold: 2}
    livenessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1, failureThreshold: 2, terminationGracePeriodSeconds: 2}
    volumeMounts: [{name: out, mountPath: /out}]
  - name: stuck
    image: nodelet.local/busybox:1
    command: [sh, -c, "trap 'exit 0' TERM; sleep 100000 & wait"]
    livenessProbe: {exec: {command: [sh, -c, "test -e /out/stuck && sleep 7777; true"]}, periodSeconds: 1, failureThreshold: 3}
    volumeMounts: [{name: out, mountPath: /out}]
`

// TestRealProbes probes real containers. Restarting the agent or the runtime must not change any result (INV-10).
func TestRealProbes(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		touch := func(name string) { require.NoError(t, os.WriteFile(filepath.Join(n.outDir, name), []byte("x"), 0o600)) }
		remove := func(name string) { require.NoError(t, os.Remove(filepath.Join(n.outDir, name))) }
		n.start()
		n.apply("shop", probedPod)
		n.await("shop", "the sidecar runs", func(p *corev1.Pod) bool { return containerID(p, "side") != "" })
		n.holdsForResults(probeResult{"side", "Startup", "failed"}, 3, "main waits for the sidecar", func(p *corev1.Pod) bool {
			return containerID(p, "main") == ""
		})
		touch("side")
		n.await("shop", "main runs", func(p *corev1.Pod) bool { return containerID(p, "main") != "" })
		touch("ready")
		n.eventually("the startup probe is retried", func() bool { return len(n.podOutput("startup")) >= 3 })
		require.False(t, n.isReady("shop"))
		touch("up")
		p := n.awaitReady("shop")
		// An early pass may have made the pod ready. The liveness probe begins only after the regular run that confirms it.
		n.holdsForResults(probeResult{"main", "Liveness", "successful"}, 1, "ready", isReady)
		startupProbes := len(n.podOutput("startup"))

		t.Run("a ready pod stays ready across agent restarts", func(t *testing.T) {
			for range 3 {
				n.kill()
				n.start()
				n.eventually("the agent responds", func() bool { return n.pods() != nil })
				n.holdsForResults(probeResult{"main", "Readiness", "successful"}, 2, "ready", isReady)
			}
			p2 := n.pods()["shop"]
			require.Equal(t, containerID(&p, "main"), containerID(&p2, "main"))
			require.Len(t, n.podOutput("startup"), startupProbes, "the startup probe does not run again")
		})
		t.Run("an unready pod stays unready across an agent restart", func(t *testing.T) {
			remove("ready")
			isUnready := func(p *corev1.Pod) bool { return !isReady(p) }
			n.await("shop", "not ready", isUnready)
			n.kill()
			n.start()
			n.eventually("the agent responds", func() bool { return n.pods() != nil })
			n.holdsForResults(probeResult{"main", "Readiness", "failed"}, 2, "not ready", isUnready)
			touch("ready")
			n.awaitReady("shop")
		})
		t.Run("a runtime outage is not a probe failure", func(t *testing.T) {
			require.NoError(t, c.Kill9(t.Context()))
			n.holdsForResults(probeResult{"stuck", "Liveness", "unknown"}, 4, "ready", isReady) // its failureThreshold is 3
			require.NoError(t, c.Restart(t.Context()))
			n.eventually("the runtime is back", func() bool { return strings.Contains(n.output("status"), "events from") })
			p2 := n.awaitReady("shop")
			for _, name := range []string{"side", "main", "stuck"} {
				require.Equal(t, containerID(&p, name), containerID(&p2, name))
			}
		})
		t.Run("a hanging probe fails and leaks no process", func(t *testing.T) {
			touch("stuck")
			p2 := n.await("shop", "restarted", func(p2 *corev1.Pod) bool { return restarts(p2, "stuck") == 1 })
			remove("stuck")
			require.Contains(t, n.events(), "Unhealthy Liveness probe failed: command timed out")
			require.Contains(t, n.events(), "Container stuck failed liveness probe, will be restarted")
			require.Equal(t, containerID(&p, "main"), containerID(&p2, "main"), "other containers keep running")
			n.eventually("no probe process remains", func() bool { return !processExists(t, "sleep\x007777") })
		})
		t.Run("a dead server is restarted", func(t *testing.T) {
			pid := httpdPID(t, containerID(&p, "main"))
			require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
			p2 := n.await("shop", "main restarted and ready", func(p2 *corev1.Pod) bool { return restarts(p2, "main") >= 1 && isReady(p2) })
			require.NotEqual(t, containerID(&p, "main"), containerID(&p2, "main"))
		})
	})
}

// probeResult selects a series of prober_probe_total.
type probeResult struct{ container, probe, result string }

// holdsForResults requires a condition of the pod shop until one of its probes has had a result count more times.
func (n *node) holdsForResults(r probeResult, count float64, what string, holds func(p *corev1.Pod) bool) {
	n.t.Helper()
	series := fmt.Sprintf(`prober_probe_total{container=%q,namespace="default",pod="shop",pod_uid=%q,probe_type=%q,result=%q}`,
		r.container, n.pods()["shop"].UID, r.probe, r.result)
	target := n.metricValueAt("/metrics/probes", series) + count
	n.eventually(series+" grows", func() bool {
		reached := n.metricValueAt("/metrics/probes", series) >= target
		p, found := n.pods()["shop"]
		require.True(n.t, found && holds(&p), what)
		return reached
	})
}

// processExists reports whether the command line of any process contains words.
func processExists(t *testing.T, words string) bool {
	t.Helper()
	files, err := filepath.Glob("/proc/[0-9]*/cmdline")
	require.NoError(t, err)
	for _, file := range files {
		if text, err := os.ReadFile(file); err == nil && strings.Contains(string(text), words) {
			return true
		}
	}
	return false
}

// httpdPID returns the process ID of the server in a container.
func httpdPID(t *testing.T, id string) int {
	t.Helper()
	files, err := filepath.Glob("/proc/[0-9]*/cgroup")
	require.NoError(t, err)
	for _, file := range files {
		group, err := os.ReadFile(file)
		words, _ := os.ReadFile(filepath.Join(filepath.Dir(file), "cmdline"))
		if err == nil && strings.Contains(string(group), id) && strings.HasPrefix(string(words), "httpd") {
			pid, err := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			require.NoError(t, err)
			return pid
		}
	}
	t.Fatalf("no server runs in %s", id)
	return 0
}
