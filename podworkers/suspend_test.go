package podworkers_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/podworkers"
)

// TestPause: a pod that is suspended ends and stays; when the suspension is over it goes on.
func TestPause(t *testing.T) {
	inBubble(t, func(b *bench) {
		p := newPod("p")
		box := b.start(p)
		b.settle()
		require.Equal(b, corev1.PodRunning, b.paper.report(p.UID).Status.Phase)
		box.Add(podworkers.Update{Suspend: &pod.SuspendRequest{Reason: "Stopped", Message: "for a while", GraceSeconds: new(int64(7))}})
		b.settle()
		require.Equal(b, []string{"main 7s"}, b.graces())
		shown := b.paper.report(p.UID).Status
		require.Equal(b, []string{"Pending", "Stopped", "for a while"}, []string{string(shown.Phase), shown.Reason, shown.Message})
		require.Empty(b, b.paper.gone())
		time.Sleep(time.Hour)
		require.Equal(b, []string{"main 7s"}, b.graces(), "nothing happens while it lasts")

		box.Add(podworkers.Update{Resume: true})
		b.settle()
		shown = b.paper.report(p.UID).Status
		require.Equal(b, corev1.PodRunning, shown.Phase)
		require.Equal(b, int32(1), shown.ContainerStatuses[0].RestartCount)
	})
}

// TestPauseCutsAStart: what is being started is given up, and
// nothing is started after it.
func TestPauseCutsAStart(t *testing.T) {
	for _, op := range []string{"create-sandbox", "pull", "create", "start"} {
		t.Run(op, func(t *testing.T) {
			inBubble(t, func(b *bench) {
				b.takes[op] = time.Hour
				p := newPod("p")
				box := b.start(p)
				b.settle()
				require.Equal(b, 1, b.did(op))
				began, before := time.Now(), len(b.ops())
				box.Add(podworkers.Update{Suspend: &pod.SuspendRequest{Reason: "Stopped"}})
				b.settle()
				require.Less(b, time.Since(began), time.Second)
				require.Equal(b, "Stopped", b.paper.report(p.UID).Status.Reason)
				require.NotContains(b, b.states(p.UID), "running")
				for _, later := range b.ops()[before:] {
					require.NotRegexp(b, "^(create|start|pull)", later)
				}
				b.takes[op] = 0
				box.Add(podworkers.Update{Resume: true})
				time.Sleep(time.Minute)
				require.Equal(b, map[string]string{"main": "running"}, b.states(p.UID))
			})
		})
	}
}
