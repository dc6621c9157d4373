package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// A pod gets the handler and overhead of its RuntimeClass. If the class is missing, the pod stays pending and reports
// that.
func TestRuntimeClass(t *testing.T) {
	classes := []config.RuntimeClass{{Name: "vm", Handler: "other", Overhead: config.RuntimeOverhead{PodFixed: map[string]string{"cpu": "1500m"}}}}
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.cfg.RuntimeClasses = classes
		s.restart()
		s.limitToThreeCPUs()
		withClass := func(class string) func(*corev1.Pod) {
			return func(p *corev1.Pod) { p.Spec.RuntimeClassName = &class }
		}
		a, b := podWithCPU("a", "1", withClass("vm")), podWithCPU("b", "1", withClass("vm"))
		s.send("file", a, b, podWithCPU("c", "0", withClass("gone")))
		require.Equal(s, []string{"a main"}, s.running())
		require.Equal(s, "cpu: requested 2500m, other pods hold 2500m of 3; it starts when enough resources are free", s.getPod("b").Status.Message)
		require.Equal(s, "RuntimeClassNotFound", s.getPod("c").Status.Reason)
		require.Equal(s, `spec.runtimeClassName "gone" is unknown; add it to runtimeClasses in the configuration`, s.getPod("c").Status.Message)
		require.Equal(s, "1500m", s.getPod("a").Spec.Overhead.Cpu().String())
		status, err := s.cri.ListPodSandbox(t.Context(), &runtimeapi.ListPodSandboxRequest{})
		require.NoError(s, err)
		require.Equal(s, "other", status.GetItems()[0].GetRuntimeHandler())

		// The overhead survives an in-place update and an agent restart.
		s.send("file", editedPod(a, func(p *corev1.Pod) { p.Labels = map[string]string{"x": "y"} }))
		s.restart()
		s.advance(time.Minute)
		require.Equal(s, "1500m", s.getPod("a").Spec.Overhead.Cpu().String())
		require.Empty(s, s.stopTimeouts(""))
	})
}
