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

// releasedMachine has the signatures of the deprecated Runtime and Prober.
type releasedMachine struct{ *machine }

func (m releasedMachine) CreateSandbox(ctx context.Context, p *corev1.Pod, specHash string, attempt uint32) error {
	_, err := m.machine.CreateSandbox(ctx, runtime.SandboxRequest{Pod: p, SpecHash: specHash, Attempt: attempt})
	return err
}

func (m releasedMachine) CreateContainer(ctx context.Context, r podworkers.ContainerRequest) error {
	_, err := m.machine.CreateContainer(ctx, runtime.ContainerRequest{Pod: r.Pod, Name: r.Name, Attempt: r.Attempt, Sandbox: r.Sandbox, ImageRef: r.Image})
	return err
}

func (m releasedMachine) ResizeContainer(ctx context.Context, r podworkers.ResizeRequest) error {
	return m.machine.ResizeContainer(ctx, runtime.ResizeRequest(r))
}

func (releasedMachine) PullImage(context.Context, *corev1.Pod, *corev1.Container, func()) (podworkers.Image, error) {
	return podworkers.Image{Ref: "sha256:1", Took: time.Second, Waited: 3 * time.Second}, nil
}

func (releasedMachine) Set(_ *corev1.Pod, targets []pod.ProbeTarget, box *podworkers.Mailbox) {
	for _, t := range targets {
		box.PutVerdicts(t.Results(pod.Passed))
	}
}

func TestReleasedAPIRunsAPod(t *testing.T) {
	inBubble(t, func(b *bench) {
		m, beside := releasedMachine{b.machine}, 0
		deps := &podworkers.Deps{
			Runtime: m, Prober: m, Volumes: b.folders, Messages: b.folders, Hooks: m, Ports: b.ports, Store: b.disk, Now: b.now,
			HostIPs: []string{"192.0.2.9"}, RuntimeName: "cri",
			Begin: func(ctx context.Context, w podworkers.Wave) (context.Context, func([]plan.Result)) {
				if w.Beside {
					beside++
				}
				return ctx, func([]plan.Result) {}
			},
		}
		b.workers = podworkers.New(b.Context(), deps)
		deps.Sink = b.paper // a sink that needs the workers is set after New
		p := newPod("p")
		p.Spec.Containers[0].ReadinessProbe = newProbe(1)
		box := b.workers.Start(p, pod.SpecHash(p), pod.Record{})
		b.workers.Each(func(_ types.UID, other *podworkers.Mailbox) { require.Same(b, box, other) })
		b.workers.Poke()
		b.settle()
		st := b.paper.report(p.UID).Status
		require.Equal(b, "192.0.2.9", st.HostIP)
		require.Contains(b, st.ContainerStatuses[0].ContainerID, "cri://")
		require.True(b, st.ContainerStatuses[0].Ready)
		require.Contains(b, b.paper.take()[0], "in 1s (3s including waiting)")

		box.PutStop(pod.StopRequest{Delete: true})
		time.Sleep(time.Minute)
		require.Equal(b, []types.UID{p.UID}, b.paper.gone())
		require.NotNil(b, podworkers.Deletion(b.disk.record(p.UID)))
		require.Equal(b, 1, beside)
	})
}
