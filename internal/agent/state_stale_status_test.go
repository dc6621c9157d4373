package agent

import (
	"cmp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"

	"nodelet.dev/nodelet/internal/node"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// A stored status is not reported as current. While the runtime is unavailable, the status says since when the pod's
// state is unknown.
func TestStatusBeforeInspection(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.send("file", newPod("a"))
		before := readyCondition(s.getPod("a"))
		require.Equal(s, corev1.ConditionTrue, before.Status)
		s.stop()
		s.cri.Crash()
		s.start()
		p := s.getPod("a")
		require.GreaterOrEqual(s, time.Since(s.a.Status(s.Context()).Started), 5*time.Second, "the agent waited for the runtime")
		require.Equal(s, corev1.PodUnknown, p.Status.Phase)
		require.Equal(s, corev1.ConditionUnknown, readyCondition(p).Status)
		require.Contains(s, p.Status.Message, "the state of the pod is unknown: the container runtime has not responded since nodelet started at "+s.a.Status(s.Context()).Started.UTC().Format(time.RFC3339))
		began := time.Now()
		s.getPod("a")
		require.Zero(s, time.Since(began), "requests wait only at startup")
		require.NotContains(s, s.scrape(), "kubelet_running_pods")

		require.NoError(s, s.cri.Resume())
		s.advance(15 * time.Second)
		require.True(s, equality.Semantic.DeepEqual(before, readyCondition(s.getPod("a"))), "the pod kept running, so nothing changed")
		require.InDelta(s, 1, s.scrape()["kubelet_running_pods"], 0)

		s.stop()
		s.cri.Reboot()
		next, err := node.NewClock("another boot")
		require.NoError(s, err)
		s.clock = &next
		for range 2 { // the second agent starts without another reboot
			s.start()
			p = s.getPod("a")
			require.Equal(s, corev1.PodPending, p.Status.Phase)
			require.Equal(s, corev1.ConditionFalse, readyCondition(p).Status)
			require.Contains(s, p.Status.Message, "not started since the node rebooted: ")
			s.stop()
		}
		s.start()
		require.NoError(s, s.cri.Resume())
		s.advance(15 * time.Second)
		require.True(s, s.ready("a"))
	})
}

// A pod whose container exited while the agent was down is never reported as ready.
func TestStatusWaitsForFirstInspection(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.send("file", newPod("a"), newPod("b"))
		id := s.containerID("a", "main")
		s.stop()
		require.NoError(s, s.cri.Exit(id, 1, "Error"))
		// The first inspection is slow, and the response waits for it.
		s.cri.Inject(fakecri.Fault{RPC: "ContainerStatus", Mode: fakecri.Slow, Delay: 2 * time.Second, Times: -1})
		s.start()
		a := s.getPod("a")
		main := a.Status.ContainerStatuses[0]
		exit := cmp.Or(main.State.Terminated, main.LastTerminationState.Terminated)
		require.NotNil(s, exit, "the stored status has no exit")
		require.EqualValues(s, 1, exit.ExitCode)
		// Pod a may restart while pod b is still being inspected.
		require.Equal(s, main.State.Running != nil && main.RestartCount == 1, readyCondition(a).Status == corev1.ConditionTrue)
		require.True(s, s.ready("b"))
		require.Less(s, time.Since(s.a.Status(s.Context()).Started), 5*time.Second)
	})
}

func readyCondition(p *corev1.Pod) corev1.PodCondition {
	for _, c := range p.Status.Conditions {
		if c.Type == corev1.PodReady {
			return c
		}
	}
	return corev1.PodCondition{}
}
