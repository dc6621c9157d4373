package agent

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host/systemd"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// Cluster pods resume after a node shutdown, even if the API server is unavailable.
func TestShutdownOfClusterNode(t *testing.T) {
	withShutdownAndSource(t, pod.ClusterSource, shutdownGracePeriods(30*time.Second, 10*time.Second), func(s *testAgent, logind *fakeLogind) {
		s.send(pod.ClusterSource, fromSource(pod.ClusterSource, newPod("web")))
		require.Equal(t, []string{"web main"}, s.running())
		logind.beginShutdown(time.Minute)
		s.advance(time.Minute)
		require.Empty(t, s.running())
		web := s.getPod("web")
		require.Equal(t, "Terminated", web.Status.Reason)
		require.Empty(t, condition(web, corev1.DisruptionTarget).Type, "a pod that will resume is not a disruption target")

		logind.current = systemd.ShutdownSignal{}
		s.restart()
		s.advance(time.Minute)
		require.Equal(t, []string{"web main"}, s.running())
	})
}

// Regular pods stop before critical ones, each priority group within its own grace period. No pod starts during the
// shutdown, and all resume after the reboot.
func TestShutdownLevels(t *testing.T) {
	withShutdown(t, shutdownGracePeriods(30*time.Second, 10*time.Second), func(s *testAgent, logind *fakeLogind) {
		critical := slowStoppingPod("vital", 2_000_000_000)
		job := editedPod(newPod("job"), func(p *corev1.Pod) { p.Spec.RestartPolicy = corev1.RestartPolicyNever })
		pods := []*corev1.Pod{newPod("web"), slowStoppingPod("slow", 0), critical, job}
		s.send("file", pods...)
		require.Equal(t, []string{"job main", "slow main", "vital main", "web main"}, s.running())
		require.Empty(t, s.notReady())

		logind.beginShutdown(time.Minute)
		s.settle()
		require.Equal(t, []string{"slow main", "vital main"}, s.running(), "critical pods wait until slow has stopped")
		require.Equal(t, []int64{20}, s.stopTimeouts("slow"), "capped at the priority group's grace period")
		require.Equal(t, []string{"shutdown: node is shutting down"}, s.notReady())
		require.Contains(t, s.a.Status(s.Context()).Suspended, "The node is shutting down")
		web := s.getPod("web")
		require.Equal(t, corev1.PodPending, web.Status.Phase)
		require.Equal(t, "Terminated", web.Status.Reason)
		require.Equal(t, "Pod was terminated in response to imminent node shutdown.", web.Status.Message)
		require.Equal(t, corev1.PodReasonTerminationByKubelet, condition(web, corev1.DisruptionTarget).Reason)
		require.Equal(t, corev1.PodFailed, s.getPod("job").Status.Phase, "a pod with restartPolicy Never does not resume")
		require.Equal(t, "Terminated", s.getPod("job").Status.Reason)

		pods = append(pods, newPod("new"), editedPod(critical, func(p *corev1.Pod) { p.Name = "vital-new" }))
		s.send("file", pods...)
		for _, name := range []string{"new", "vital-new"} {
			require.Equal(t, "NodeShutdown", s.getPod(name).Status.Reason, name)
			require.Equal(t, corev1.PodPending, s.getPod(name).Status.Phase)
		}
		s.advance(17 * time.Second)
		require.Empty(t, s.calls("StopContainer", "vital"), "critical pods stop last")
		s.advance(4 * time.Second)
		require.Equal(t, []string{"vital main"}, s.running())
		require.Equal(t, []int64{10}, s.stopTimeouts("vital"))
		require.Zero(t, logind.released.Load())
		s.advance(11 * time.Second)
		require.Empty(t, s.running())
		require.EqualValues(t, 1, logind.released.Load(), "the inhibitor lock is released")
		began, ended := s.shutdownTimes()
		require.InDelta(t, 31, ended-began, 1.5)

		// The node has rebooted.
		logind.current = systemd.ShutdownSignal{}
		s.restart()
		s.send("file", pods...)
		s.advance(time.Minute)
		require.Equal(t, []string{"new main", "slow main", "vital main", "vital-new main", "web main"}, s.running())
		require.Empty(t, condition(s.getPod("web"), corev1.DisruptionTarget).Type)
		require.Empty(t, s.notReady())
		require.Equal(t, corev1.PodFailed, s.getPod("job").Status.Phase)
		_, again := s.shutdownTimes()
		require.InDelta(t, ended, again, 0, "the metrics survive the reboot")
	})
}

// Each configured priority level begins as soon as the previous one has stopped or timed out.
func TestShutdownByPriority(t *testing.T) {
	byPriority := func(c *config.Configuration) {
		c.ShutdownGracePeriodByPodPriority = []config.ShutdownPriority{
			{Priority: 1000, ShutdownGracePeriodSeconds: 8}, {Priority: 10, ShutdownGracePeriodSeconds: 30}, {Priority: 5000, ShutdownGracePeriodSeconds: 5},
		}
	}
	withShutdown(t, byPriority, func(s *testAgent, logind *fakeLogind) {
		brief := editedPod(slowStoppingPod("brief", 1000), func(p *corev1.Pod) { p.Spec.TerminationGracePeriodSeconds = new(int64(3)) })
		first := editedPod(newPod("first"), func(p *corev1.Pod) { p.Spec.Priority = new(int32(-5)) })
		s.send("file", first, brief, slowStoppingPod("middle", 4999), slowStoppingPod("last", 5000))
		require.Len(t, s.running(), 4)
		logind.beginShutdown(0)
		s.settle()
		require.Equal(t, []int64{3}, s.stopTimeouts("brief"), "the lower priority group finished at once, and the pod's own grace period is shorter")
		require.Equal(t, []int64{8}, s.stopTimeouts("middle"))
		require.Empty(t, s.calls("StopContainer", "last"))
		s.advance(9 * time.Second)
		require.Equal(t, []int64{5}, s.stopTimeouts("last"))
		s.advance(6 * time.Second)
		require.Empty(t, s.running())
		require.EqualValues(t, 1, logind.released.Load())
	})
}

// After a canceled shutdown all pods run again, whether or not they had been stopped. A second shutdown works like the
// first.
func TestShutdownCanceled(t *testing.T) {
	withShutdown(t, shutdownGracePeriods(30*time.Second, 10*time.Second), func(s *testAgent, logind *fakeLogind) {
		s.send("file", newPod("web"), slowStoppingPod("slow", 0), slowStoppingPod("vital", 2_000_000_000))
		before := s.uid("web")
		logind.beginShutdown(0)
		s.settle()
		require.Equal(t, []string{"slow main", "vital main"}, s.running())
		logind.cancelShutdown()
		s.settle()
		require.Empty(t, s.notReady())
		require.Equal(t, 1, s.eventCounts("edge")["ShutdownCancelled"])
		s.advance(time.Minute)
		require.Equal(t, []string{"slow main", "vital main", "web main"}, s.running())
		require.Equal(t, before, s.uid("web"), "the pod keeps its UID")
		require.Empty(t, s.calls("StopContainer", "vital"))
		require.Equal(t, 1, s.eventCounts("web")["Resumed"])

		logind.beginShutdown(0)
		s.advance(40 * time.Second)
		require.Empty(t, s.running())
		require.EqualValues(t, 1, logind.released.Load())
		require.Equal(t, []int64{10}, s.stopTimeouts("vital"))
	})
}

// An agent that starts during a shutdown starts no pods, and continues to stop the running ones.
func TestShutdownAndRestart(t *testing.T) {
	withShutdown(t, shutdownGracePeriods(30*time.Second, 10*time.Second), func(s *testAgent, logind *fakeLogind) {
		pods := []*corev1.Pod{newPod("web"), slowStoppingPod("slow", 0), slowStoppingPod("vital", 2_000_000_000)}
		s.send("file", pods...)
		logind.beginShutdown(0)
		s.settle()
		s.restart()
		s.send("file", append(pods, newPod("new"))...)
		require.Equal(t, []string{"slow main", "vital main"}, s.running())
		require.Empty(t, s.calls("StopContainer", "vital"), "critical pods stop last")
		require.Zero(t, logind.released.Load())
		require.Equal(t, []string{"shutdown: node is shutting down"}, s.notReady())
		s.advance(40 * time.Second)
		require.Empty(t, s.running())
		require.EqualValues(t, 1, logind.released.Load())

		s.restart() // all pods have stopped, and none may resume
		s.send("file", pods...)
		s.advance(5 * time.Second)
		require.Empty(t, s.running())
		require.EqualValues(t, 2, logind.released.Load())
		require.Equal(t, 1, s.eventCounts("vital")["Terminated"], "reported once")
		logind.cancelShutdown()
		s.advance(time.Minute)
		require.Equal(t, []string{"slow main", "vital main", "web main"}, s.running())
	})
}

// A pod that cannot be stopped does not block the shutdown, and pending pods report the shutdown as their reason.
func TestShutdownTimeout(t *testing.T) {
	configure := func(c *config.Configuration) {
		shutdownGracePeriods(30*time.Second, 10*time.Second)(c)
		c.MaxPods = 1
	}
	withShutdown(t, configure, func(s *testAgent, logind *fakeLogind) {
		s.send("file", newPod("a-stuck"), newPod("b-waits"))
		require.Equal(t, []string{"a-stuck main"}, s.running())
		require.Equal(t, "OutOfpods", s.getPod("b-waits").Status.Reason)
		remove := s.cri.Inject(fakecri.Fault{RPC: "StopContainer", Mode: fakecri.HangBefore, Times: -1})
		defer remove()
		logind.beginShutdown(0)
		s.settle()
		require.Equal(t, "NodeShutdown", s.getPod("b-waits").Status.Reason)
		s.advance(31 * time.Second)
		require.Zero(t, logind.released.Load())
		s.advance(2 * time.Second)
		require.EqualValues(t, 1, logind.released.Load())
		require.Equal(t, []string{"a-stuck main"}, s.running())
	})
}

// A pod that the user stopped is not stopped again, and stays stopped after the reboot.
func TestShutdownWithStoppedPods(t *testing.T) {
	withShutdown(t, shutdownGracePeriods(30*time.Second, 10*time.Second), func(s *testAgent, logind *fakeLogind) {
		s.send("file", newPod("web"), slowStoppingPod("slow", 0))
		require.NoError(t, s.a.StopPod(s.Context(), "shop", "web", nil))
		require.NoError(t, s.a.StopPod(s.Context(), "shop", "slow", nil))
		s.settle()
		require.Equal(t, []int64{60}, s.stopTimeouts("slow"))
		logind.beginShutdown(0)
		s.settle()
		require.Equal(t, "Stopped", s.getPod("web").Status.Reason)
		require.Empty(t, condition(s.getPod("web"), corev1.DisruptionTarget).Type)
		s.advance(22 * time.Second)
		require.Empty(t, s.running(), "the shutdown shortened the grace period")
		require.EqualValues(t, 1, logind.released.Load())
		logind.current = systemd.ShutdownSignal{}
		s.restart()
		s.send("file", newPod("web"), slowStoppingPod("slow", 0))
		s.advance(time.Minute)
		require.Empty(t, s.running())
		require.NoError(t, s.a.StartPod(s.Context(), "shop", "web"))
		s.settle()
		require.Equal(t, []string{"web main"}, s.running())
	})
}

func condition(p *corev1.Pod, kind corev1.PodConditionType) corev1.PodCondition {
	for _, c := range p.Status.Conditions {
		if c.Type == kind {
			return c
		}
	}
	return corev1.PodCondition{}
}

// If logind allows less time than configured, the grace periods shrink proportionally.
func TestShutdownGracePeriodScaling(t *testing.T) {
	configured := []config.ShutdownGroup{{Below: 10, Grace: 20 * time.Second}, {Below: math.MaxInt64, Grace: 10 * time.Second}}
	require.Equal(t, 32*time.Second, config.ShutdownDelay(configured))
	for maxDelay, want := range map[time.Duration][2]time.Duration{
		0: {20 * time.Second, 10 * time.Second}, 32 * time.Second: {20 * time.Second, 10 * time.Second}, time.Hour: {20 * time.Second, 10 * time.Second},
		17 * time.Second: {10 * time.Second, 5 * time.Second}, 5 * time.Second: {2 * time.Second, time.Second}, time.Second: {time.Second, time.Second},
	} {
		require.Equal(t, []podmanager.PriorityGroup{{Below: 10, Grace: want[0]}, {Below: math.MaxInt64, Grace: want[1]}}, priorityGroups(configured, maxDelay), maxDelay)
	}
}
