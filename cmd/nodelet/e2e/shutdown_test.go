package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/cmd/nodelet/internal/preflight"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// shutdownPod takes a second to exit, and logs its start and exit.
const shutdownPod = `
apiVersion: v1
kind: Pod
metadata: {name: NAME}
spec:
  priorityClassName: PRIORITY
  terminationGracePeriodSeconds: 20
  volumes: [{name: out, hostPath: {path: OUT}}]
  containers:
  - name: main
    image: nodelet.local/busybox:1
    command: [sh, -c, "echo NAME-start >> /out/log; trap 'sleep 1; echo NAME-end >> /out/log; exit 0' TERM; sleep 100000 & wait"]
    volumeMounts: [{name: out, mountPath: /out}]
`

// TestRealShutdown: a node shutdown stops pods in priority order and then releases the inhibitor lock. If the shutdown
// is canceled, the pods resume.
func TestRealShutdown(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		logind, err := testenv.NewLogind(n.dir, time.Minute)
		require.NoError(t, err)
		t.Cleanup(func() {
			n.removeAllPods()
			n.stop()
			require.NoError(t, logind.Close()) // waits for the lock
		})
		pod := func(name, class string) {
			n.apply(name, strings.NewReplacer("NAME", name, "PRIORITY", class).Replace(shutdownPod))
		}
		n.start()
		n.eventually("the agent holds an inhibitor lock", func() bool { return logind.Locks() == 1 })
		require.Equal(t, "systemd-logind waits 1m0s for pods, which need 32s", n.checkResults()["shutdown"].Message)
		require.Equal(t, preflight.OK, n.checkResults()["shutdown"].Status)
		pod("vital", "system-node-critical")
		n.awaitReady("vital")
		pod("web", `""`)
		first := n.awaitReady("web")
		n.awaitOutputLines("log", "vital-start", "web-start")

		require.NoError(t, logind.PrepareForShutdown(true))
		n.eventually("the lock is released", func() bool { return logind.Locks() == 0 })
		require.Equal(t, []string{"vital-start", "web-start", "web-end", "vital-end"}, n.podOutput("log"))
		require.Contains(t, n.output("status"), "The node is shutting down")
		p := n.pods()["web"]
		require.Equal(t, corev1.PodPending, p.Status.Phase)
		require.Equal(t, "Terminated", p.Status.Reason)
		require.Equal(t, corev1.ConditionTrue, conditionOf(&p, corev1.DisruptionTarget))
		pod("late", "system-node-critical")
		n.await("late", "it waits", func(p *corev1.Pod) bool { return p.Status.Reason == "NodeShutdown" })
		require.Positive(t, n.metricValue("kubelet_graceful_shutdown_end_time_seconds"))

		n.kill() // restart the agent during the shutdown
		n.start()
		n.await("late", "still waits", func(p *corev1.Pod) bool { return p.Status.Reason == "NodeShutdown" })
		require.Len(t, n.podOutput("log"), 4)
		require.Zero(t, logind.Locks(), "logind grants no lock during a shutdown")

		require.NoError(t, logind.PrepareForShutdown(false))
		again := n.awaitReady("web")
		n.awaitReady("vital")
		n.awaitReady("late")
		require.Equal(t, first.UID, again.UID)
		n.eventually("the agent holds the lock again", func() bool { return logind.Locks() == 1 })
	})
}
