package podworkers_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/podworkers"
)

// injected is a container that a SidecarSet puts into a pod.
func injected(name, level string) corev1.Container {
	c := container(name)
	c.Env = []corev1.EnvVar{{Name: pod.InjectedEnv, Value: pod.VariableTrue}, {Name: "LEVEL", Value: level}}
	return c
}

// TestInjected: a container is put into a pod that runs, changed and taken away, with
// every call, and nothing else of the pod is touched. A change survives the agent.
func TestInjected(t *testing.T) {
	inBubble(t, func(b *bench) {
		p := newPod("web")
		box := b.start(p)
		b.settle()
		with := func(volumes string, c ...corev1.Container) *corev1.Pod {
			next := p.DeepCopy()
			next.Spec.Containers = append(next.Spec.Containers, c...)
			if volumes != "" {
				next.Spec.Volumes = []corev1.Volume{{Name: volumes}}
			}
			return next
		}
		after := func(next *corev1.Pod) []string {
			before := len(b.ops())
			box.Add(podworkers.Update{Pod: next})
			b.settle()
			return b.ops()[before:]
		}
		setUps := b.folders.setUps
		require.Equal(b, []string{"pull mesh:1", "create mesh", "start mesh"}, after(with("certificates", injected("mesh", "info"))))
		require.Equal(b, setUps+1, b.folders.setUps, "its volume is set up, too")
		require.Len(b, b.paper.report(p.UID).Status.ContainerStatuses, 2)

		require.Empty(b, after(with("certificates", injected("mesh", "info"))))
		debug := with("certificates", injected("mesh", "debug"))
		require.Equal(b, []string{"look-up mesh:1", "create mesh", "stop mesh 30s", "start mesh"}, after(debug))
		require.Equal(b, setUps+1, b.folders.setUps)

		b.stopTakes["mesh"] = 5 * time.Second
		box.Add(podworkers.Update{Pod: with("certificates", injected("mesh", "trace"))})
		b.settle()
		b.leave()
		b.restart()
		box = b.resume(with("certificates", injected("mesh", "trace")), b.disk.record(p.UID))
		b.seen(box, p)
		time.Sleep(10 * time.Second)
		b.settle()
		require.Equal(b, map[string]string{"main": "running", "mesh": "running"}, b.states(p.UID))
		mesh := b.paper.report(p.UID).Status.ContainerStatuses[1]
		require.EqualValues(b, 2, mesh.RestartCount)

		before := len(b.ops())
		box.Add(podworkers.Update{Pod: with("")})
		time.Sleep(10 * time.Second)
		b.settle()
		require.ElementsMatch(b, []string{"remove mesh", "remove mesh", "stop mesh 30s", "remove mesh"}, b.ops()[before:])
		require.Equal(b, map[string]string{"main": "running"}, b.states(p.UID))
		require.Len(b, b.look(p.UID).Sandboxes, 1)
		require.Len(b, b.look(p.UID).Containers, 1)
		require.Equal(b, pod.ContainerRecord{Attempts: 3}, b.disk.record(p.UID).Containers["mesh"])
		require.EqualValues(b, 0, b.paper.report(p.UID).Status.ContainerStatuses[0].RestartCount)
	})
}
