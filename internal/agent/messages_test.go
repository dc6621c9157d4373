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

// tells makes the main container's termination message fall back to its log.
func tells(p *corev1.Pod) {
	p.Spec.Containers[0].TerminationMessagePolicy = corev1.TerminationMessageFallbackToLogsOnError
}

// The current and previous termination messages are read once, and survive an agent restart and the removal of the log.
func TestLastWordsOfCrashes(t *testing.T) {
	for _, flavor := range []fakecri.Flavor{fakecri.Containerd24, fakecri.Containerd16} {
		onStage(t, fakecri.Options{Flavor: flavor, LogFiles: true}, file, func(s *stage) {
			script := runs("echo out; echo bye >&2; sleep 5; exit 3")
			s.send("file", changed(changed(newPod("a"), script), tells), changed(newPod("b"), script))
			s.after(time.Minute)
			before := s.shown("a").Status.ContainerStatuses[0]
			require.NotNil(s, before.State.Waiting)
			require.Equal(s, "out\nbye\n", before.LastTerminationState.Terminated.Message)
			require.Empty(s, s.shown("b").Status.ContainerStatuses[0].LastTerminationState.Terminated.Message)
			logs, err := filepath.Glob(filepath.Join(s.cfg.PodLogsDir, "shop_a_*", "main", "*.log"))
			require.NoError(s, err)
			for _, log := range logs {
				require.NoError(s, os.Remove(log))
			}
			s.restart()
			s.send("file", changed(changed(newPod("a"), script), tells), changed(newPod("b"), script))
			after := s.shown("a").Status.ContainerStatuses[0]
			require.True(s, equality.Semantic.DeepEqual(before.LastTerminationState, after.LastTerminationState), "a stored message is not read again: %+v", after)
		})
	}
}

// The termination message of a container that exited while the agent was down is read at startup.
func TestLastWordsUnseen(t *testing.T) {
	onStage(t, fakecri.Options{LogFiles: true}, file, func(s *stage) {
		p := changed(changed(newPod("a"), runs("echo why; sleep 60; exit 3")), tells)
		p.Spec.RestartPolicy = corev1.RestartPolicyNever
		s.send("file", p)
		s.stop()
		s.after(2 * time.Minute)
		s.start()
		s.send("file", p)
		end := s.shown("a").Status.ContainerStatuses[0].State.Terminated
		require.NotNil(s, end)
		require.EqualValues(s, 3, end.ExitCode)
		require.Equal(s, "why\n", end.Message)
	})
}
