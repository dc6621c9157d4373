package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/runtime/fakecri"
)

func TestPreemptedPodKeepsItsHostPortUntilItHasStopped(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.allocatable = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("1")}
		s.restart()
		first, second, critical := editedPod(newPod("first"), withPort), editedPod(newPod("second"), withPort), newPod("critical")
		requestCPU(&first.Spec.Containers[0], "1")
		requestCPU(&critical.Spec.Containers[0], "1")
		critical.Spec.PriorityClassName = "system-node-critical"
		s.send("file", first)
		s.cri.Inject(fakecri.Fault{RPC: "StopContainer", Mode: fakecri.Slow, Delay: 15 * time.Second})
		s.send("file", critical, first)
		s.send("file", critical, first, second)
		s.advance(10 * time.Second)
		require.Equal(s, []string{"first main"}, s.running())

		s.advance(2 * time.Minute)
		require.Equal(s, []string{"critical main", "second main"}, s.running())
	})
}
