package podworkers_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/podworkers"
	"nodelet.dev/nodelet/runtime"
)

// queuedPulls is a runtime whose pulls have waited in the queue.
type queuedPulls struct{ *testRuntime }

func (m queuedPulls) PullImage(_ context.Context, r runtime.ImageRequest) (runtime.Image, error) {
	m.addImage(r.Container.Image)
	return runtime.Image{Ref: r.Container.Image, Took: time.Second, Waited: 2 * time.Second}, nil
}

func TestConfigShapesStatusAndEvents(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		b.shutdown()
		background := 0
		b.config.Runtime = queuedPulls{b.testRuntime}
		b.config.RuntimeName = "cri"
		b.config.HostIPs = func() []string { return []string{"192.0.2.9"} }
		b.config.OnBatch = func(ctx context.Context, batch podworkers.Batch) (context.Context, func([]podworkers.ActionResult)) {
			if batch.Background {
				background++
			}
			return ctx, func([]podworkers.ActionResult) {}
		}
		var err error
		b.workers, err = podworkers.Open(b.Context(), b.config)
		require.NoError(b, err)

		p := newPod("p")
		b.start(p)
		b.settle()
		status := b.sink.lastPublished(p.UID).Status
		require.Equal(b, "192.0.2.9", status.HostIP)
		require.Contains(b, status.ContainerStatuses[0].ContainerID, "cri://")
		require.Contains(b, b.sink.takeEvents()[0], "in 1s (3s including waiting)")

		b.workers.Dispatch(p.UID, podworkers.Update{Stop: &podworkers.StopRequest{Delete: true}})
		time.Sleep(time.Minute)
		require.Equal(b, []types.UID{p.UID}, b.sink.finishedPods())
		require.NotNil(b, b.disk.latestState(p.UID).Deletion())
		require.Equal(b, 1, background, "only the graceful stop is a background batch")
	})
}
