package pod_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/pod"
)

// A container that was running at a reboot counts as lost, whatever the runtime reports afterwards. Earlier exits are
// preserved.
func TestRebootStopsContainers(t *testing.T) {
	o := pod.Observation{
		Sandboxes: []pod.Sandbox{{ID: "old", Ready: true, EarlierBoot: true}, {ID: "new", Ready: true}},
		Containers: []pod.Container{
			{ID: "running", SandboxID: "old", State: pod.StateRunning},
			{ID: "reaped", SandboxID: "old", State: pod.StateExited, ExitCode: pod.ExitCodeUnknown, Reason: "Error"},
			{ID: "done", SandboxID: "old", State: pod.StateExited, Reason: "Completed"},
			{ID: "now", SandboxID: "new", State: pod.StateRunning},
		},
	}
	o.MarkStoppedByReboot()
	require.False(t, o.Sandboxes[0].Ready)
	require.True(t, o.Sandboxes[1].Ready)
	for i, reason := range []string{pod.ReasonStatusUnknown, pod.ReasonStatusUnknown, "Completed", ""} {
		require.Equal(t, reason, o.Containers[i].Reason, o.Containers[i].ID)
	}
	require.Equal(t, "The node rebooted while the container was running", o.Containers[1].Message)
	require.Equal(t, pod.StateRunning, o.Containers[3].State)
}
