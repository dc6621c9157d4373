package podworkers_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/podworkers"
)

// injected returns a container as injected by a SidecarSet.
func injected(name, level string) corev1.Container {
	c := container(name)
	c.Env = []corev1.EnvVar{{Name: pod.InjectedEnv, Value: pod.EnvTrue}, {Name: "LEVEL", Value: level}}
	return c
}

// A sidecar is injected into a running pod, updated and removed without affecting other containers. An update survives
// an agent restart.
func TestInjected(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		p := newPod("web")
		queue := b.start(p)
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
			queue.Add(podworkers.Update{Pod: next})
			b.settle()
			return b.ops()[before:]
		}
		setUps := b.volumes.setUps
		require.Equal(b, []string{"pull mesh:1", "create mesh", "start mesh"}, after(with("certificates", injected("mesh", "info"))))
		require.Equal(b, setUps+1, b.volumes.setUps, "the sidecar's volume must be set up")
		require.Len(b, b.sink.lastPublished(p.UID).Status.ContainerStatuses, 2)

		require.Empty(b, after(with("certificates", injected("mesh", "info"))))
		debug := with("certificates", injected("mesh", "debug"))
		require.Equal(b, []string{"resolve-image mesh:1", "create mesh", "stop mesh 30s", "start mesh"}, after(debug))
		require.Equal(b, setUps+1, b.volumes.setUps)

		b.exitDelay["mesh"] = 5 * time.Second
		queue.Add(podworkers.Update{Pod: with("certificates", injected("mesh", "trace"))})
		b.settle()
		b.shutdown()
		b.restart()
		queue = b.resume(with("certificates", injected("mesh", "trace")), b.disk.latestState(p.UID))
		b.sendStatus(queue, p)
		time.Sleep(10 * time.Second)
		b.settle()
		require.Equal(b, map[string]string{"main": "running", "mesh": "running"}, b.states(p.UID))
		mesh := b.sink.lastPublished(p.UID).Status.ContainerStatuses[1]
		require.EqualValues(b, 2, mesh.RestartCount)

		before := len(b.ops())
		queue.Add(podworkers.Update{Pod: with("")})
		time.Sleep(10 * time.Second)
		b.settle()
		require.ElementsMatch(b, []string{"remove mesh", "remove mesh", "stop mesh 30s", "remove mesh"}, b.ops()[before:])
		require.Equal(b, map[string]string{"main": "running"}, b.states(p.UID))
		require.Len(b, b.podStatus(p.UID).Sandboxes, 1)
		require.Len(b, b.podStatus(p.UID).Containers, 1)
		require.Equal(b, pod.ContainerRecord{Attempts: 3}, b.disk.latestState(p.UID).Containers["mesh"])
		require.EqualValues(b, 0, b.sink.lastPublished(p.UID).Status.ContainerStatuses[0].RestartCount)
	})
}
