package agentapi

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

func TestStateOf(t *testing.T) {
	for reason, want := range map[string]PodState{
		"ImagePullBackOff": PodCannotStart, "CreateContainerConfigError": PodCannotStart,
		"ContainerCreating": PodCreating, "CrashLoopBackOff": "", "": PodUnready,
	} {
		statuses := []corev1.ContainerStatus{{State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}}}
		if reason != "" {
			statuses = append(statuses, corev1.ContainerStatus{State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: reason}}})
		}
		require.Equal(t, want, StateOf(&corev1.Pod{Status: corev1.PodStatus{Phase: corev1.PodRunning, ContainerStatuses: statuses}}), reason)
	}
}
