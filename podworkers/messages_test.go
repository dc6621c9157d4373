package podworkers_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/podworkers"
)

// TestLastWords: each end is asked for its message once, be it known from this
// agent or from the one before, and what the runtime says comes first.
func TestLastWords(t *testing.T) {
	inBubble(t, func(b *bench) {
		p := newPod("web")
		b.folders.messages = map[string]string{"main0": "first", "main1": "second"}
		box := b.start(p)
		b.settle()
		b.exit(p.UID, "main", 1)
		box.Add(podworkers.Update{Status: new(b.look(p.UID))})
		b.settle()
		require.Equal(b, "first", b.disk.record(p.UID).Containers["main"].Exit.Message)
		require.Equal(b, []string{"main-2"}, b.folders.asked)

		// Both are listed now, and the agent starts anew.
		b.change(func() {
			list := b.containers[p.UID]
			for i := range list {
				if list[i].Attempt == 1 {
					b.end(&list[i], 2)
					list[i].Message = "killed"
				}
			}
		})
		rec := b.disk.record(p.UID)
		b.leave()
		b.restart()
		b.workers.StartWorker(p, pod.SpecHash(p), rec, pod.Observation{})
		b.settle()
		time.Sleep(time.Minute)
		cr := b.disk.record(p.UID).Containers["main"]
		require.Equal(b, "killed: second", cr.Exit.Message)
		require.Equal(b, "first", cr.Previous.Message)
		require.Equal(b, []string{"main-2", "main-3"}, b.folders.asked)
		st := b.paper.report(p.UID).Status.ContainerStatuses[0]
		require.NotNil(b, st.State.Running)
		require.Equal(b, "killed: second", st.LastTerminationState.Terminated.Message)
	})
}
