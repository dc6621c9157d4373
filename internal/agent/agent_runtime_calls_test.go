package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/podsync/diagnosis"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func TestAdoptionInspectsOnce(t *testing.T) {
	// The latency makes the workers start before the initial relist.
	withAgent(t, fakecri.Options{Latency: map[string]time.Duration{"Status": time.Millisecond}}, fileSource, func(s *testAgent) {
		s.send("file", newPod("a"), newPod("b"), newPod("c"))
		s.advance(time.Minute)
		before, _ := s.listCalls()
		statuses := len(s.calls("ContainerStatus", ""))
		s.restart()
		s.send("file", newPod("a"), newPod("b"), newPod("c"))
		s.advance(time.Minute)
		after, _ := s.listCalls()
		require.Equal(s, before, after)
		require.Len(s, s.calls("ContainerStatus", ""), statuses+3)
		require.True(s, s.getPod("a").Status.ContainerStatuses[0].Ready)
	})
}

func TestIdleAgentOnlyRelists(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.send("file", newPod("a"))
		s.advance(5*time.Minute + 30*time.Second)
		single, full := s.listCalls()
		s.advance(4 * time.Minute) // between two image GC runs
		singleAfter, fullAfter := s.listCalls()
		require.Equal(s, single, singleAfter)
		require.Equal(s, full+4, fullAfter)
	})
}

// During a slow runtime call, the pod's status names the call and its start time.
func TestSlowCalls(t *testing.T) {
	for rpc, why := range map[string]string{
		"RunPodSandbox":   "the container runtime to create the sandbox",
		"CreateContainer": "the container runtime to create the container",
		"StartContainer":  "the container runtime to start the container",
		"StopPodSandbox":  "the container runtime to stop the sandbox",
	} {
		withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
			remove := s.cri.Inject(fakecri.Fault{RPC: rpc, Mode: fakecri.HangBefore, Times: -1})
			s.send("file", newPod("a"))
			if rpc == "StopPodSandbox" {
				s.send("file")
			}
			began := time.Now().Add(-500 * time.Millisecond).UTC().Format(time.RFC3339)
			s.advance(10 * time.Second)
			p := s.getPod("a")
			require.Equal(s, "waiting since "+began+" for "+why, diagnosis.RowOf(p).Why, rpc)
			s.advance(10 * time.Second)
			require.Equal(s, p.Status, s.getPod("a").Status, "the status is stable")
			remove()
			s.advance(5 * time.Minute)
			if rpc != "StopPodSandbox" {
				require.Equal(s, corev1.PodRunning, s.getPod("a").Status.Phase)
				require.Empty(s, diagnosis.RowOf(s.getPod("a")).Why)
			}
		})
	}
}
