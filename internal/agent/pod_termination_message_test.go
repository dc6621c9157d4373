package agent

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"

	"nodelet.dev/nodelet/runtime/fakecri"
)

// fallBackToLogs makes the main container's termination message fall back to its log.
func fallBackToLogs(p *corev1.Pod) {
	p.Spec.Containers[0].TerminationMessagePolicy = corev1.TerminationMessageFallbackToLogsOnError
}

// The current and previous termination messages are read once, and survive an agent restart and the removal of the log.
func TestTerminationMessages(t *testing.T) {
	for _, flavor := range []fakecri.Flavor{fakecri.Containerd24, fakecri.Containerd16} {
		withAgent(t, fakecri.Options{Flavor: flavor, LogFiles: true}, fileSource, func(s *testAgent) {
			script := withScript("echo out; echo bye >&2; sleep 5; exit 3")
			s.send("file", editedPod(editedPod(newPod("a"), script), fallBackToLogs), editedPod(newPod("b"), script))
			s.advance(time.Minute)
			before := s.getPod("a").Status.ContainerStatuses[0]
			require.NotNil(s, before.State.Waiting)
			require.Equal(s, "out\nbye\n", before.LastTerminationState.Terminated.Message)
			require.Empty(s, s.getPod("b").Status.ContainerStatuses[0].LastTerminationState.Terminated.Message)
			logs, err := filepath.Glob(filepath.Join(s.cfg.PodLogsDir, "shop_a_*", "main", "*.log"))
			require.NoError(s, err)
			for _, log := range logs {
				require.NoError(s, os.Remove(log))
			}
			s.restart()
			s.send("file", editedPod(editedPod(newPod("a"), script), fallBackToLogs), editedPod(newPod("b"), script))
			after := s.getPod("a").Status.ContainerStatuses[0]
			require.True(s, equality.Semantic.DeepEqual(before.LastTerminationState, after.LastTerminationState), "a stored message is not read again: %+v", after)
		})
	}
}

// The termination message of a container that exited while the agent was down is read at startup.
func TestTerminationMessageAfterAgentDowntime(t *testing.T) {
	withAgent(t, fakecri.Options{LogFiles: true}, fileSource, func(s *testAgent) {
		p := editedPod(editedPod(newPod("a"), withScript("echo why; sleep 60; exit 3")), fallBackToLogs)
		p.Spec.RestartPolicy = corev1.RestartPolicyNever
		s.send("file", p)
		s.stop()
		s.advance(2 * time.Minute)
		s.start()
		s.send("file", p)
		end := s.getPod("a").Status.ContainerStatuses[0].State.Terminated
		require.NotNil(s, end)
		require.EqualValues(s, 3, end.ExitCode)
		require.Equal(s, "why\n", end.Message)
	})
}
