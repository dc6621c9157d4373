package main

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/testenv"
)

func TestRealFailedJobKeepsItsLogs(t *testing.T) {
	const job = `
apiVersion: batch/v1
kind: Job
metadata: {name: migrate}
spec:
  backoffLimit: 1
  template:
    spec:
      restartPolicy: OnFailure
      containers: [{name: main, image: nodelet.local/busybox:1, command: [sh, -c, "echo no such table; exit 1"]}]
`
	flavors(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		n.start()
		n.apply("migrate", job)
		failed := func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodFailed }
		before := n.await("migrate-0", "failed", failed)
		n.kill()
		n.start()
		require.Equal(t, before.UID, n.await("migrate-0", "still failed", failed).UID)
		require.Equal(t, "no such table\n", n.output("logs", "migrate-0"))
		n.remove("migrate")
		n.awaitGone("migrate-0")
	})
}
