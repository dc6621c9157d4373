package e2e

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

const goldPriorityPod = `
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  priorityClassName: gold
  terminationGracePeriodSeconds: 1
  containers:
  - name: main
    image: nodelet.local/busybox:1
    command: [sh, -c, "trap 'exit 0' TERM; sleep 100000 & wait"]
`

// TestRealPriorityClass: a pod waits for its PriorityClass, and keeps the resolved priority when the class changes or
// is deleted, also across an agent restart.
func TestRealPriorityClass(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		t.Cleanup(n.removeAllPods)
		// A marker pod in the same file shows when the agent has read the class.
		class := func(value string) {
			t.Helper()
			n.apply("gold", "apiVersion: scheduling.k8s.io/v1\nkind: PriorityClass\nmetadata: {name: gold}\nvalue: "+value+
				strings.NewReplacer("{name: web}", `{name: marker, labels: {value: "`+value+`"}}`, "priorityClassName: gold", "priority: 1").Replace("\n---"+goldPriorityPod))
			n.await("marker", "the class is "+value, func(p *corev1.Pod) bool { return p.Labels["value"] == value })
		}
		n.start()
		n.apply("web", goldPriorityPod)
		n.await("web", "it waits for its class", func(p *corev1.Pod) bool { return p.Status.Reason == "PriorityClassNotFound" })
		class("1000")
		first := n.awaitReady("web")
		requireUnchanged := func() {
			t.Helper()
			p := n.awaitReady("web")
			require.Equal(t, first.UID, p.UID)
			require.Equal(t, first.Status.ContainerStatuses[0].ContainerID, p.Status.ContainerStatuses[0].ContainerID)
			require.EqualValues(t, 1000, *p.Spec.Priority)
			require.Equal(t, "gold", p.Spec.PriorityClassName)
			require.Equal(t, corev1.PreemptLowerPriority, *p.Spec.PreemptionPolicy)
			require.Contains(t, n.output("status", "web", "-o", "json"), `"priority": 1000`)
		}
		requireUnchanged()

		later := strings.NewReplacer("web", "later").Replace(goldPriorityPod)
		class("5")
		n.apply("later", later)
		require.EqualValues(t, 5, *n.awaitReady("later").Spec.Priority)
		requireUnchanged()
		n.remove("gold")
		n.awaitGone("marker")
		n.apply("last", strings.NewReplacer("web", "last").Replace(goldPriorityPod))
		n.await("last", "it waits for its class", func(p *corev1.Pod) bool { return p.Status.Reason == "PriorityClassNotFound" })
		requireUnchanged()
		n.kill()
		n.start()
		n.await("last", "still waits for its class", func(p *corev1.Pod) bool { return p.Status.Reason == "PriorityClassNotFound" })
		requireUnchanged()
		n.apply("web", strings.Replace(goldPriorityPod, "{name: web}", "{name: web, labels: {a: b}}", 1))
		n.await("web", "it is edited in place", func(p *corev1.Pod) bool { return p.Labels["a"] == "b" })
		requireUnchanged()
	})
}
