package e2e

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// startCountingPod returns a pod that records each start in an emptyDir and copies the record to the output directory. Its main
// container and sidecar log their termination to /out/order.
func startCountingPod(name, class string) string {
	return fmt.Sprintf(`
apiVersion: v1
kind: Pod
metadata: {name: %[1]s}
spec:
  priorityClassName: %[2]s
  terminationGracePeriodSeconds: 30
  volumes: [{name: own, emptyDir: {}}, {name: out, hostPath: {path: OUT}}]
  initContainers:
  - name: side
    image: nodelet.local/busybox:1
    restartPolicy: Always
    command: [sh, -c, "trap 'echo %[1]s-side >> /out/order; exit 0' TERM; sleep 100000 & wait"]
    volumeMounts: [{name: out, mountPath: /out}]
  containers:
  - name: main
    image: nodelet.local/busybox:1
    command: [sh, -c, "echo start >> /own/starts; cp /own/starts /out/%[1]s; trap 'echo %[1]s >> /out/order; exit 0' TERM; sleep 100000 & wait"]
    volumeMounts: [{name: own, mountPath: /own}, {name: out, mountPath: /out}]
`, name, class)
}

// TestRealStopAndDrain: pods stop in order, stay stopped when the agent is killed, and resume with their volumes.
func TestRealStopAndDrain(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		n.start()
		n.apply("web", startCountingPod("web", ""))
		n.apply("vital", startCountingPod("vital", "system-node-critical"))
		first := n.awaitReady("web")
		n.awaitReady("vital")

		require.Equal(t, "pod default/web stopped\n", n.output("stop", "web"))
		require.Equal(t, []string{"web", "web-side"}, n.podOutput("order"))
		require.True(t, n.isReady("vital"))
		n.kill()
		n.start()
		n.await("web", "is still stopped", func(p *corev1.Pod) bool { return p.Status.Reason == "Stopped" })
		require.Equal(t, "pod default/web started\n", n.output("start", "web"))
		again := n.awaitReady("web")
		require.Equal(t, first.UID, again.UID)
		n.awaitOutputLines("web", "start", "start")

		require.Contains(t, n.output("drain"), "the node is drained")
		require.Equal(t, []string{"web", "web-side", "web", "web-side", "vital", "vital-side"}, n.podOutput("order"), "critical pods stop last")
		n.kill()
		n.start()
		n.apply("late", startCountingPod("late", ""))
		n.await("late", "waits", func(p *corev1.Pod) bool { return p.Status.Reason == "Drained" })
		require.Contains(t, n.output("status"), "pods     The node is drained since ")
		require.Equal(t, []string{"start", "start"}, n.podOutput("web"))
		n.output("undrain")
		for _, name := range []string{"web", "vital", "late"} {
			n.awaitReady(name)
		}
		n.awaitOutputLines("web", "start", "start", "start")
		n.awaitOutputLines("vital", "start", "start")
		n.awaitOutputLines("late", "start")
	})
}
