package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/cmd/nodelet/internal/preflight"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// ending is a pod that takes a second to end, and writes down when it has.
const ending = `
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

// TestRealShutdown: when the machine is about to go down, pods end by their
// priority, and then the lock is let go; when it is not after all, they go on.
func TestRealShutdown(t *testing.T) {
	flavors(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		logind, err := testenv.NewLogind(n.dir, time.Minute)
		require.NoError(t, err)
		t.Cleanup(func() {
			n.clear()
			n.stop()
			require.NoError(t, logind.Close()) // waits for the lock
		})
		pod := func(name, class string) {
			n.apply(name, strings.NewReplacer("NAME", name, "PRIORITY", class).Replace(ending))
		}
		n.start()
		n.eventually("it holds a lock", func() bool { return logind.Locks() == 1 })
		require.Equal(t, "systemd-logind waits 1m0s for pods, which have 32s", n.anyChecked()["shutdown"].Message)
		require.Equal(t, preflight.OK, n.anyChecked()["shutdown"].Status)
		pod("vital", "system-node-critical")
		n.awaitReady("vital")
		pod("web", `""`)
		first := n.awaitReady("web")
		n.awaitRan("log", "vital-start", "web-start")

		require.NoError(t, logind.Prepare(true))
		n.eventually("the lock is let go", func() bool { return logind.Locks() == 0 })
		require.Equal(t, []string{"vital-start", "web-start", "web-end", "vital-end"}, n.ran("log"))
		require.Contains(t, n.output("status"), "The machine is shutting down")
		p := n.pods()["web"]
		require.Equal(t, corev1.PodPending, p.Status.Phase)
		require.Equal(t, "Terminated", p.Status.Reason)
		require.Equal(t, corev1.ConditionTrue, conditionOf(&p, corev1.DisruptionTarget))
		pod("late", "system-node-critical")
		n.await("late", "it waits", func(p *corev1.Pod) bool { return p.Status.Reason == "NodeShutdown" })
		require.Positive(t, n.sample("kubelet_graceful_shutdown_end_time_seconds"))

		n.kill() // and another agent comes before the machine is down
		n.start()
		n.await("late", "it waits still", func(p *corev1.Pod) bool { return p.Status.Reason == "NodeShutdown" })
		require.Len(t, n.ran("log"), 4)
		require.Zero(t, logind.Locks(), "there is none to be had any more")

		require.NoError(t, logind.Prepare(false))
		again := n.awaitReady("web")
		n.awaitReady("vital")
		n.awaitReady("late")
		require.Equal(t, first.UID, again.UID)
		n.eventually("it holds a lock again", func() bool { return logind.Locks() == 1 })
	})
}
