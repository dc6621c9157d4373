package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/status"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// twoContainerPod has two containers that log their starts. It is ready while /out/ready exists.
const twoContainerPod = `
apiVersion: v1
kind: Pod
metadata:
  name: two
  annotations: {nodelet.dev/swap-order: serial}
spec:
  terminationGracePeriodSeconds: 30
  volumes: [{name: out, hostPath: {path: OUT}}]
  containers:
  - name: a
    image: nodelet.local/busybox:1
    command: [sh, -c, "echo a-start >> /out/log; trap 'exit 0' TERM; sleep 100000 & wait"]
    lifecycle: {preStop: {exec: {command: [sh, -c, "echo a-pre >> /out/log"]}}}
    readinessProbe: {exec: {command: [test, -e, /out/ready]}, periodSeconds: 1, failureThreshold: 1}
    volumeMounts: [{name: out, mountPath: /out}]
  - name: b
    image: nodelet.local/busybox:1
    command: [sh, -c, "echo b-start >> /out/log; trap 'exit 0' TERM; sleep 100000 & wait"]
    volumeMounts: [{name: out, mountPath: /out}]
`

// TestRealRestart covers requested restarts and in-place image updates of one container at a time.
func TestRealRestart(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		importImageTwo(t, c)
		n := newNode(t, bin, c.Endpoint())
		ready := filepath.Join(n.outDir, "ready")
		touch := func() { require.NoError(t, os.WriteFile(ready, nil, 0o600)) }
		touch()
		n.start()
		n.apply("two", twoContainerPod)
		first := n.awaitReady("two")

		require.Equal(t, "b restarted, a restarted\n", n.output("restart", "two", "-c", "b,a"))
		p := n.awaitReady("two")
		require.Equal(t, first.Status.PodIP, p.Status.PodIP)
		require.EqualValues(t, 1, restarts(&p, "a"))
		require.EqualValues(t, 1, restarts(&p, "b"))
		require.Equal(t, []string{"a-start", "b-start", "b-start", "a-pre", "a-start"}, n.podOutput("log"))

		t.Run("a restart request runs once across agent restarts", func(t *testing.T) {
			require.NoError(t, os.Remove(ready))
			manifest := strings.Replace(twoContainerPod, "serial}", "serial, nodelet.dev/restart: \"1 a,b\"}", 1)
			n.apply("two", manifest)
			n.await("two", "a was restarted", func(p *corev1.Pod) bool { return restarts(p, "a") == 2 })
			n.kill()
			n.start()
			n.eventually("the agent responds", func() bool { return n.pods() != nil })
			p := n.pods()["two"]
			require.EqualValues(t, 1, restarts(&p, "b"), "a is not ready yet")
			touch()
			p = n.await("two", "restarted", func(p *corev1.Pod) bool { return conditionOf(p, status.ContainersRestarted) == "True" })
			require.Contains(t, messageOf(&p, status.ContainersRestarted), "request 1: a restarted, b restarted")
			n.kill()
			n.start()
			p = n.awaitReady("two")
			require.EqualValues(t, 2, restarts(&p, "a"))
			require.EqualValues(t, 2, restarts(&p, "b"))
		})
		t.Run("serial image update and revert", func(t *testing.T) {
			require.NoError(t, os.Remove(ready))
			n.apply("two", strings.ReplaceAll(twoContainerPod, "busybox:1", "busybox:2"))
			p := n.await("two", "a was updated", func(p *corev1.Pod) bool { return restarts(p, "a") == 3 })
			require.EqualValues(t, 2, restarts(&p, "b"))
			n.await("two", "b waits", func(p *corev1.Pod) bool {
				return strings.Contains(messageOf(p, status.InPlaceUpdatePending), "waiting for container a to become ready with its new image")
			})
			touch()
			p = n.await("two", "both were updated", func(p *corev1.Pod) bool { return restarts(p, "b") == 3 && isReady(p) })
			require.Empty(t, conditionOf(&p, status.InPlaceUpdatePending))
			n.apply("two", twoContainerPod)
			p = n.await("two", "both were reverted", func(p *corev1.Pod) bool { return restarts(p, "b") == 4 && isReady(p) })
			// An image becomes a rollback target only if its container was ready, which is guaranteed only before this
			// last update.
			require.JSONEq(t, `{"a": "nodelet.local/busybox:2", "b": "nodelet.local/busybox:2"}`, p.Annotations[pod.GoodImagesAnnotation])
			require.Equal(t, first.Status.PodIP, p.Status.PodIP)
			require.Equal(t, first.UID, p.UID)
		})
		t.Run("a failed pull sets a condition and keeps the old container", func(t *testing.T) {
			n.apply("two", strings.Replace(twoContainerPod, "busybox:1", "busybox:missing", 1))
			p := n.await("two", "SwapPending is set", func(p *corev1.Pod) bool {
				return strings.Contains(messageOf(p, status.InPlaceUpdatePending), "container a runs nodelet.local/busybox:1 instead of nodelet.local/busybox:missing")
			})
			require.True(t, isReady(&p))
		})
	})
}

func conditionOf(p *corev1.Pod, kind corev1.PodConditionType) corev1.ConditionStatus {
	for i := range p.Status.Conditions {
		if p.Status.Conditions[i].Type == kind {
			return p.Status.Conditions[i].Status
		}
	}
	return ""
}

func messageOf(p *corev1.Pod, kind corev1.PodConditionType) string {
	for i := range p.Status.Conditions {
		if p.Status.Conditions[i].Type == kind {
			return p.Status.Conditions[i].Message
		}
	}
	return ""
}
