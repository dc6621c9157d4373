package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/runtime/convert"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// listCalls counts the container lists of single pods and of all pods.
func (s *stage) listCalls() (single, full int) {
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
	// The latency orders the workers' start before the inventory.
	onStage(t, fakecri.Options{Latency: map[string]time.Duration{"Status": time.Millisecond}}, file, func(s *stage) {
		s.send("file", newPod("a"), newPod("b"), newPod("c"))
		s.after(time.Minute)
		before, _ := s.listCalls()
		statuses := len(s.calls("ContainerStatus", ""))
		s.restart()
		s.send("file", newPod("a"), newPod("b"), newPod("c"))
		s.after(time.Minute)
		after, _ := s.listCalls()
		require.Equal(s, before, after)
		require.Len(s, s.calls("ContainerStatus", ""), statuses+3)
		require.True(s, s.shown("a").Status.ContainerStatuses[0].Ready)
	})
}

func TestIdleAgentOnlyRelists(t *testing.T) {
	onStage(t, fakecri.Options{}, file, func(s *stage) {
		s.send("file", newPod("a"))
		s.after(5*time.Minute + 30*time.Second)
		single, full := s.listCalls()
		s.after(4 * time.Minute) // between two image collections
		singleAfter, fullAfter := s.listCalls()
		require.Equal(s, single, singleAfter)
		require.Equal(s, full+4, fullAfter)
	})
}
