package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// A pod that does not fit reports the missing resource and starts when it is free. Pods are admitted by priority, then
// by waiting time.
func TestAdmissionWaitsForResources(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.limitToThreeCPUs()
		a, c, d := podWithCPU("a", "2"), podWithCPU("c", "2"), podWithCPU("d", "1500m")
		s.send("file", a, c)
		require.Equal(s, []string{"a main"}, s.running())
		require.Equal(s, "OutOfcpu", s.getPod("c").Status.Reason)
		require.Equal(s, "cpu: requested 2, other pods hold 2 of 3; it starts when enough resources are free", s.getPod("c").Status.Message)
		s.send("file", a, c, d, podWithCPU("b", "2"), podWithCPU("z", "1"))
		require.Equal(s, []string{"a main", "z main"}, s.running(), "a pod that does not fit does not block others")
		s.advance(time.Minute)
		require.Equal(s, 1, s.eventCounts("c")["OutOfcpu"])

		important := podWithCPU("important", "2", func(p *corev1.Pod) { p.Spec.Priority = new(int32(10)) })
		s.send("file", a, c, d, podWithCPU("b", "2"), podWithCPU("z", "1"), important)
		s.send("file", c, d, podWithCPU("b", "2"), podWithCPU("z", "1"), important)
		s.advance(5 * time.Second)
		require.Equal(s, []string{"important main", "z main"}, s.running())
		s.send("file", c, d, podWithCPU("b", "2"), podWithCPU("z", "1"))
		s.advance(5 * time.Second)
		require.Equal(s, []string{"c main", "z main"}, s.running(), "c has waited longer than b, which sorts first by name")
		s.send("file", d, podWithCPU("z", "1"))
		s.advance(5 * time.Second)
		require.Equal(s, []string{"d main", "z main"}, s.running())
	})
}

// An admitted pod is never reevaluated.
func TestAdmissionIsFinal(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		pods := []*corev1.Pod{podWithCPU("a", "1"), podWithCPU("b", "1", func(p *corev1.Pod) { p.Spec.NodeSelector = map[string]string{"disk": "ssd"} })}
		s.reloadWith(func(c *config.Configuration) { c.NodeLabels = map[string]string{"disk": "ssd"} })
		s.send("file", pods...)
		require.Equal(s, []string{"a main", "b main"}, s.running())
		s.reloadWith(func(c *config.Configuration) { c.NodeLabels = nil })
		s.a.components.NodeInfo.Allocatable = nil
		s.reconfigure()
		s.advance(time.Minute)
		s.restart()
		s.send("file", append(pods, podWithCPU("c", "1"))...)
		s.advance(time.Minute)
		require.Subset(s, s.running(), []string{"a main", "b main"})
		require.Empty(s, s.stopTimeouts(""))
	})
}

// A running pod is not terminated for a version that can never start on this node.
func TestUnschedulableUpdateKeepsPodRunning(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.limitToThreeCPUs()
		a := podWithCPU("a", "1")
		s.send("file", a)
		moved := editedPod(a, func(p *corev1.Pod) { p.Spec.NodeSelector = map[string]string{"disk": "ssd"} })
		s.send("file", moved)
		s.advance(10 * time.Second)
		require.Equal(s, []string{"a main"}, s.running())
		require.Empty(s, s.stopTimeouts(""))
		require.Equal(s, 1, s.eventCounts("a")["NodeAffinity"])
		s.reloadWith(func(c *config.Configuration) { c.NodeLabels = map[string]string{"disk": "ssd"} })
		s.advance(10 * time.Second)
		require.Equal(s, []string{"a main"}, s.running())
		require.Len(s, s.stopTimeouts(""), 1, "it is replaced as soon as the new version can start")
	})
}

// A pod stays pending until the node's labels match its selector.
func TestLabels(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		p := podWithCPU("a", "0", func(p *corev1.Pod) {
			p.Spec.NodeSelector = map[string]string{"disk": "ssd", "kubernetes.io/os": "linux", "kubernetes.io/hostname": s.a.components.NodeInfo.Name}
		})
		s.send("file", p)
		require.Empty(s, s.running())
		require.Equal(s, "NodeAffinity", s.getPod("a").Status.Reason)
		require.Contains(s, s.getPod("a").Status.Message, "spec.nodeSelector requires disk=ssd, which node")
		s.reloadWith(func(c *config.Configuration) { c.NodeLabels = map[string]string{"disk": "ssd"} })
		require.Equal(s, []string{"a main"}, s.running())
	})
}

// A critical pod preempts others. The victims stay pending, across agent restarts, and start again later.
func TestPreemption(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.limitToThreeCPUs()
		a, b := podWithCPU("a", "1"), podWithCPU("b", "2")
		critical := podWithCPU("critical", "2", func(p *corev1.Pod) { p.Spec.PriorityClassName = "system-node-critical" })
		s.send("file", a, b)
		require.Equal(s, []string{"a main", "b main"}, s.running())
		s.send("file", a, b, critical)
		s.advance(10 * time.Second)
		require.Equal(s, []string{"a main", "critical main"}, s.running())
		require.Equal(s, 1, s.eventCounts("b")["Preempting"])
		require.Equal(s, "OutOfcpu", s.getPod("b").Status.Reason)
		s.restart()
		s.limitToThreeCPUs()
		s.send("file", a, b, critical)
		s.advance(time.Minute)
		require.Equal(s, []string{"a main", "critical main"}, s.running())
		s.send("file", a, b)
		s.advance(10 * time.Second)
		require.Equal(s, []string{"a main", "b main"}, s.running())
	})
}

func TestPreemptedPodKeepsItsHostPortUntilItHasStopped(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.allocatable = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("1")}
		s.restart()
		first, second, critical := editedPod(newPod("first"), withPort), editedPod(newPod("second"), withPort), newPod("critical")
		requestCPU(&first.Spec.Containers[0], "1")
		requestCPU(&critical.Spec.Containers[0], "1")
		critical.Spec.PriorityClassName = "system-node-critical"
		s.send("file", first)
		s.cri.Inject(fakecri.Fault{RPC: "StopContainer", Mode: fakecri.Slow, Delay: 15 * time.Second})
		s.send("file", critical, first)
		s.send("file", critical, first, second)
		s.advance(10 * time.Second)
		require.Equal(s, []string{"first main"}, s.running())

		s.advance(2 * time.Minute)
		require.Equal(s, []string{"critical main", "second main"}, s.running())
	})
}
