package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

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
