package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/runtime/fakecri"
)

// A drain stops regular pods first, each with its own grace period, and then critical pods. New pods stay pending,
// across agent restarts, until the node is undrained.
func TestDrainStopsCriticalPodsLast(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{"file"}, func(s *testAgent) {
		critical := slowStoppingPod("vital", 2_000_000_000)
		pods := []*corev1.Pod{newPod("web"), slowStoppingPod("slow", 0), critical}
		s.send("file", pods...)
		require.NoError(s, s.a.Drain(s.Context()))
		require.NoError(s, s.a.Drain(s.Context()), "draining is idempotent")
		s.settle()
		require.Equal(s, []string{"slow main", "vital main"}, s.running())
		require.Equal(s, []int64{60}, s.stopTimeouts("slow"))
		require.Equal(s, "Drained", s.getPod("web").Status.Reason)
		state, err := s.a.Drained(s.Context())
		require.NoError(s, err)
		require.True(s, state.Drained)
		require.Equal(s, []string{"shop/slow", "shop/vital"}, state.RemainingPods)
		require.Empty(s, s.notReady(), "a drain does not fail the readiness checks")

		pods = append(pods, newPod("new"), editedPod(critical, func(p *corev1.Pod) { p.Name = "vital-new" }))
		s.send("file", pods...)
		require.Equal(s, []string{"slow main", "vital main"}, s.running())
		for _, name := range []string{"new", "vital-new"} {
			require.Equal(s, "Drained", s.getPod(name).Status.Reason)
		}

		s.restart() // during the drain
		s.send("file", pods...)
		s.advance(30 * time.Second)
		require.Equal(s, []string{"slow main", "vital main"}, s.running(), "regular pods are still terminating")
		require.Empty(s, s.calls("StopContainer", "vital"))
		s.advance(40 * time.Second)
		require.Equal(s, []string{"vital main"}, s.running())
		require.Equal(s, []int64{60}, s.stopTimeouts("vital"))
		s.advance(61 * time.Second)
		require.Empty(s, s.running())
		state, err = s.a.Drained(s.Context())
		require.NoError(s, err)
		require.Empty(s, state.RemainingPods)

		created := len(s.calls("CreateContainer", ""))
		s.restart() // after the drain
		s.send("file", pods...)
		s.advance(time.Minute)
		require.Empty(s, s.running())
		require.Len(s, s.calls("CreateContainer", ""), created, "nothing was started in between")

		require.NoError(s, s.a.Undrain(s.Context()))
		s.settle()
		require.Equal(s, []string{"new main", "slow main", "vital main", "vital-new main", "web main"}, s.running())
		require.Error(s, s.a.Undrain(s.Context()))
		s.restart()
		s.send("file", pods...)
		require.Len(s, s.running(), 5)
	})
}

// A node shutdown during a drain shortens the grace periods, and the node is still drained after the reboot.
func TestDrainAndShutdown(t *testing.T) {
	withShutdown(t, shutdownGracePeriods(30*time.Second, 10*time.Second), func(s *testAgent, logind *fakeLogind) {
		pods := []*corev1.Pod{newPod("web"), slowStoppingPod("slow", 0), slowStoppingPod("vital", 2_000_000_000)}
		s.send("file", pods...)
		require.NoError(s, s.a.Drain(s.Context()))
		s.settle()
		logind.beginShutdown(0)
		s.advance(35 * time.Second)
		require.Empty(s, s.running())
		require.EqualValues(s, 1, logind.released.Load())
		require.Equal(s, "Drained", s.getPod("slow").Status.Reason)
		logind.cancelShutdown()
		s.advance(time.Minute)
		require.Empty(s, s.running())
		require.NoError(s, s.a.Undrain(s.Context()))
		s.settle()
		require.Equal(s, []string{"slow main", "vital main", "web main"}, s.running())
	})
}
