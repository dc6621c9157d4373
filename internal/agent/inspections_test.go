package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/runtime/convert"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// listCalls counts the ListContainers calls that are filtered to one pod, and the unfiltered ones.
func (s *testAgent) listCalls() (single, full int) {
	for _, c := range s.calls("ListContainers", "") {
		if r, _ := c.Request.(*runtimeapi.ListContainersRequest); r.GetFilter().GetLabelSelector()[convert.LabelPodUID] != "" {
			single++
		} else {
			full++
		}
	}
	return single, full
}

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
