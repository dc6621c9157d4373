package podworkers_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/podworkers"
)

// Each termination message is read once, even across an agent restart, and is appended to the runtime's message.
func TestTerminationMessages(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		p := newPod("web")
		b.volumes.messages = map[string]string{"main0": "first", "main1": "second"}
		queue := b.start(p)
		b.settle()
		firstID := b.containerID(p.UID, "main")
		b.exit(p.UID, "main", 1)
		queue.Add(podworkers.Update{Status: new(b.podStatus(p.UID))})
		b.settle()
		require.Equal(b, "first", b.disk.latestState(p.UID).Containers["main"].Exit.Message)
		require.Equal(b, []string{firstID}, b.volumes.messageReads)

		// Restart the agent with both attempts exited.
		secondID := b.containerID(p.UID, "main")
		b.exit(p.UID, "main", 2)
		b.locked(func() {
			b.editStatus = func(c *pod.Container) {
				if c.ID == secondID {
					c.Message = "killed"
				}
			}
		})
		rec := b.disk.latestState(p.UID)
		b.shutdown()
		b.restart()
		b.workers.StartWorker(p, pod.SpecHash(p), rec, podworkers.PodStatus{})
		b.settle()
		time.Sleep(time.Minute)
		cr := b.disk.latestState(p.UID).Containers["main"]
		require.Equal(b, "killed: second", cr.Exit.Message)
		require.Equal(b, "first", cr.Previous.Message)
		require.Equal(b, []string{firstID, secondID}, b.volumes.messageReads)
		st := b.sink.lastPublished(p.UID).Status.ContainerStatuses[0]
		require.NotNil(b, st.State.Running)
		require.Equal(b, "killed: second", st.LastTerminationState.Terminated.Message)
	})
}
