package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// asking returns a pod with the given CPU request.
func asking(name, cpu string, edits ...func(*corev1.Pod)) *corev1.Pod {
	p := newPod(name)
	p.Spec.TerminationGracePeriodSeconds = new(int64(1))
	p.Spec.Containers[0].Resources.Requests = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(cpu)}
	for _, edit := range edits {
		edit(p)
	}
	return p
}

// threeCores leaves three CPUs allocatable.
func (s *stage) threeCores() {
	cpu := resource.MustParse("3")
	s.a.components.Facts.Allocatable = s.a.components.Facts.Allocatable.DeepCopy()
	s.a.components.Facts.Allocatable[corev1.ResourceCPU] = cpu
	s.reconfigure()
}

// reconfigure makes the pod manager reread the node's configuration.
func (s *stage) reconfigure() {
	s.Helper()
	facts := s.a.components.Facts
	require.NoError(s, s.a.loop.call(s.Context(), func() error {
		s.a.loop.config = func() podmanager.Config { return podManagerConfig(s.a.current.Load(), facts) }
		s.a.loop.Handle(podmanager.Configured{Config: s.a.loop.config()})
		return nil
	}))
}

// A pod that does not fit reports the missing resource and starts when it is free. Pods are admitted by priority, then
// by waiting time.
func TestRoom(t *testing.T) {
	onStage(t, fakecri.Options{}, file, func(s *stage) {
		s.threeCores()
		a, c, d := asking("a", "2"), asking("c", "2"), asking("d", "1500m")
		s.send("file", a, c)
		require.Equal(s, []string{"a main"}, s.running())
		require.Equal(s, "OutOfcpu", s.shown("c").Status.Reason)
		require.Equal(s, "cannot start Pod shop/c: cpu: requested 2, other pods hold 2 of 3; it starts when there is room", s.shown("c").Status.Message)
		s.send("file", a, c, d, asking("b", "2"), asking("z", "1"))
		require.Equal(s, []string{"a main", "z main"}, s.running(), "a pod that does not fit does not block others")
		s.after(time.Minute)
		require.Equal(s, 1, s.reasons("c")["OutOfcpu"])

		important := asking("important", "2", func(p *corev1.Pod) { p.Spec.Priority = new(int32(10)) })
		s.send("file", a, c, d, asking("b", "2"), asking("z", "1"), important)
		s.send("file", c, d, asking("b", "2"), asking("z", "1"), important)
		s.after(5 * time.Second)
		require.Equal(s, []string{"important main", "z main"}, s.running())
		s.send("file", c, d, asking("b", "2"), asking("z", "1"))
		s.after(5 * time.Second)
		require.Equal(s, []string{"c main", "z main"}, s.running(), "b comes first by name, but came later")
		s.send("file", d, asking("z", "1"))
		s.after(5 * time.Second)
		require.Equal(s, []string{"d main", "z main"}, s.running())
	})
}

// An admitted pod is never reevaluated.
func TestRoomLater(t *testing.T) {
	onStage(t, fakecri.Options{}, file, func(s *stage) {
		pods := []*corev1.Pod{asking("a", "1"), asking("b", "1", func(p *corev1.Pod) { p.Spec.NodeSelector = map[string]string{"disk": "ssd"} })}
		s.reloadWith(func(c *config.Configuration) { c.NodeLabels = map[string]string{"disk": "ssd"} })
		s.send("file", pods...)
		require.Equal(s, []string{"a main", "b main"}, s.running())
		s.reloadWith(func(c *config.Configuration) { c.NodeLabels = nil })
		s.a.components.Facts.Allocatable = nil
		s.reconfigure()
		s.after(time.Minute)
		s.restart()
		s.send("file", append(pods, asking("c", "1"))...)
		s.after(time.Minute)
		require.Subset(s, s.running(), []string{"a main", "b main"})
		require.Empty(s, s.graces(""))
	})
}

// A running pod is not terminated for a version that can never start on this node.
func TestChangedForAnotherNode(t *testing.T) {
	onStage(t, fakecri.Options{}, file, func(s *stage) {
		s.threeCores()
		a := asking("a", "1")
		s.send("file", a)
		moved := changed(a, func(p *corev1.Pod) { p.Spec.NodeSelector = map[string]string{"disk": "ssd"} })
		s.send("file", moved)
		s.after(10 * time.Second)
		require.Equal(s, []string{"a main"}, s.running())
		require.Empty(s, s.graces(""))
		require.Equal(s, 1, s.reasons("a")["NodeAffinity"])
		s.reloadWith(func(c *config.Configuration) { c.NodeLabels = map[string]string{"disk": "ssd"} })
		s.after(10 * time.Second)
		require.Equal(s, []string{"a main"}, s.running())
		require.Len(s, s.graces(""), 1, "it is replaced as soon as the new version can start")
	})
}

// A pod stays pending until the node's labels match its selector.
func TestLabels(t *testing.T) {
	onStage(t, fakecri.Options{}, file, func(s *stage) {
		p := asking("a", "0", func(p *corev1.Pod) {
			p.Spec.NodeSelector = map[string]string{"disk": "ssd", "kubernetes.io/os": "linux", "kubernetes.io/hostname": s.a.components.Facts.Name}
		})
		s.send("file", p)
		require.Empty(s, s.running())
		require.Equal(s, "NodeAffinity", s.shown("a").Status.Reason)
		require.Contains(s, s.shown("a").Status.Message, "spec.nodeSelector asks for disk=ssd, which node")
		s.reloadWith(func(c *config.Configuration) { c.NodeLabels = map[string]string{"disk": "ssd"} })
		require.Equal(s, []string{"a main"}, s.running())
	})
}

// A critical pod preempts others. The victims stay pending, across agent restarts, and start again later.
func TestPreemption(t *testing.T) {
	onStage(t, fakecri.Options{}, file, func(s *stage) {
		s.threeCores()
		a, b := asking("a", "1"), asking("b", "2")
		critical := asking("critical", "2", func(p *corev1.Pod) { p.Spec.PriorityClassName = "system-node-critical" })
		s.send("file", a, b)
		require.Equal(s, []string{"a main", "b main"}, s.running())
		s.send("file", a, b, critical)
		s.after(10 * time.Second)
		require.Equal(s, []string{"a main", "critical main"}, s.running())
		require.Equal(s, 1, s.reasons("b")["Preempting"])
		require.Equal(s, "OutOfcpu", s.shown("b").Status.Reason)
		s.restart()
		s.threeCores()
		s.send("file", a, b, critical)
		s.after(time.Minute)
		require.Equal(s, []string{"a main", "critical main"}, s.running())
		s.send("file", a, b)
		s.after(10 * time.Second)
		require.Equal(s, []string{"a main", "b main"}, s.running())
	})
}
