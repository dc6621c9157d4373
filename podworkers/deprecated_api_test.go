package podworkers_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
	"nodelet.dev/nodelet/podworkers"
	"nodelet.dev/nodelet/runtime"
)

// deprecatedRuntime has the signatures of the deprecated Runtime and Prober.
type deprecatedRuntime struct{ *testRuntime }

func (m deprecatedRuntime) CreateSandbox(ctx context.Context, p *corev1.Pod, specHash string, attempt uint32) error {
	_, err := m.testRuntime.CreateSandbox(ctx, runtime.SandboxRequest{Pod: p, SpecHash: specHash, Attempt: attempt})
	return err
}

func (m deprecatedRuntime) CreateContainer(ctx context.Context, r podworkers.ContainerRequest) error {
	_, err := m.testRuntime.CreateContainer(ctx, runtime.ContainerRequest{Pod: r.Pod, Name: r.Name, Attempt: r.Attempt, Sandbox: r.Sandbox, ImageRef: r.Image})
	return err
}

func (m deprecatedRuntime) ResizeContainer(ctx context.Context, r podworkers.ResizeRequest) error {
	return m.testRuntime.ResizeContainer(ctx, runtime.ResizeRequest(r))
}

func (m deprecatedRuntime) PullImage(_ context.Context, _ *corev1.Pod, c *corev1.Container, _ func()) (podworkers.Image, error) {
	m.addImage(c.Image)
	return podworkers.Image{Ref: c.Image, Took: time.Second, Waited: 3 * time.Second}, nil
}

func (deprecatedRuntime) Set(_ *corev1.Pod, targets []pod.ProbeTarget, queue *podworkers.Mailbox) {
	for _, t := range targets {
		queue.PutVerdicts(t.Results(pod.Passed))
	}
}

func TestDeprecatedAPIRunsAPod(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		m, background := deprecatedRuntime{b.testRuntime}, 0
		deps := &podworkers.Deps{
			Runtime: m, Prober: m, Volumes: b.volumes, Messages: b.volumes, Hooks: m, Ports: b.ports, Store: b.disk, Now: b.now,
			HostIPs: []string{"192.0.2.9"}, RuntimeName: "cri",
			Begin: func(ctx context.Context, w podworkers.Wave) (context.Context, func([]plan.Result)) {
				if w.Beside {
					background++
				}
				return ctx, func([]plan.Result) {}
			},
		}
		b.workers = podworkers.New(b.Context(), deps)
		deps.Sink = b.sink // a sink that needs the workers is set after New
		p := newPod("p")
		p.Spec.Containers[0].ReadinessProbe = newProbe(1)
		queue := b.workers.Start(p, pod.SpecHash(p), pod.Record{})
		b.workers.Each(func(_ types.UID, other *podworkers.Mailbox) { require.Same(b, queue, other) })
		b.workers.Poke()
		b.settle()
		st := b.sink.lastPublished(p.UID).Status
		require.Equal(b, "192.0.2.9", st.HostIP)
		require.Contains(b, st.ContainerStatuses[0].ContainerID, "cri://")
		require.True(b, st.ContainerStatuses[0].Ready)
		require.Contains(b, b.sink.takeEvents()[0], "in 1s (3s including waiting)")

		queue.PutStop(pod.StopRequest{Delete: true})
		time.Sleep(time.Minute)
		require.Equal(b, []types.UID{p.UID}, b.sink.finishedPods())
		require.NotNil(b, podworkers.Deletion(b.disk.latestState(p.UID)))
		require.Equal(b, 1, background)
	})
}
