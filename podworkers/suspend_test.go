package podworkers_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/podworkers"
)

// A suspended pod is stopped but not removed, and starts again when it is resumed.
func TestSuspendAndResume(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		p := newPod("p")
		queue := b.start(p)
		b.settle()
		require.Equal(b, corev1.PodRunning, b.sink.lastPublished(p.UID).Status.Phase)
		queue.Add(podworkers.Update{Suspend: &pod.SuspendRequest{Reason: "Stopped", Message: "for a while", GraceSeconds: new(int64(7))}})
		b.settle()
		require.Equal(b, []string{"main 7s"}, b.stopCalls())
		reported := b.sink.lastPublished(p.UID).Status
		require.Equal(b, []string{"Pending", "Stopped", "for a while"}, []string{string(reported.Phase), reported.Reason, reported.Message})
		require.Empty(b, b.sink.finishedPods())
		time.Sleep(time.Hour)
		require.Equal(b, []string{"main 7s"}, b.stopCalls(), "nothing happens while the pod is suspended")

		queue.Add(podworkers.Update{Resume: true})
		b.settle()
		reported = b.sink.lastPublished(p.UID).Status
		require.Equal(b, corev1.PodRunning, reported.Phase)
		require.Equal(b, int32(1), reported.ContainerStatuses[0].RestartCount)
	})
}

// Suspending a pod cancels a start in flight, and nothing starts afterwards.
func TestSuspendCancelsStart(t *testing.T) {
	for _, op := range []string{"create-sandbox", "pull", "create", "start"} {
		t.Run(op, func(t *testing.T) {
			withWorkers(t, func(b *fixture) {
				b.delay[op] = time.Hour
				p := newPod("p")
				queue := b.start(p)
				b.settle()
				require.Equal(b, 1, b.callCount(op))
				startedAt, before := time.Now(), len(b.ops())
				queue.Add(podworkers.Update{Suspend: &pod.SuspendRequest{Reason: "Stopped"}})
				b.settle()
				require.Less(b, time.Since(startedAt), time.Second)
				require.Equal(b, "Stopped", b.sink.lastPublished(p.UID).Status.Reason)
				require.NotContains(b, b.states(p.UID), "running")
				for _, later := range b.ops()[before:] {
					require.NotRegexp(b, "^(create|start|pull)", later)
				}
				b.delay[op] = 0
				queue.Add(podworkers.Update{Resume: true})
				time.Sleep(time.Minute)
				require.Equal(b, map[string]string{"main": "running"}, b.states(p.UID))
			})
		})
	}
}
