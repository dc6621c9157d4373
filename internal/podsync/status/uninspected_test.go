package status_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/diagnosis"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// storedPod returns a pod that was running and ready when its status was stored.
func storedPod(t *testing.T) (*corev1.Pod, pod.Record) {
	t.Helper()
	in := newInput(t)
	in.Pod.Spec.EphemeralContainers = nil
	in.Record.Initialized = pod.Initialization{SandboxID: "s0", BootID: "boot"}
	in.Record.Containers = map[string]pod.ContainerRecord{"seed": {Attempts: 1, Exit: exit("seed-0", 0)}, "proxy": {Attempts: 1}, "web": {Attempts: 3, Exit: exit("web-1", 1)}}
	in.Observed.Containers = []pod.Container{running("web-2", "web", 2), running("proxy-0", "proxy", 0)}
	st := status.Compute(in)
	require.Equal(t, "True : ", conditionOf(st, corev1.PodReady))
	in.Record.Status = &st
	return in.Pod, in.Record
}

// A stored status is not presented as current.
func TestUninspected(t *testing.T) {
	const why = "the container runtime has not answered"
	for name, c := range map[string]struct {
		boot      string
		phase     corev1.PodPhase
		message   string
		condition string
	}{
		"in the same boot": {"boot", corev1.PodUnknown, "the state of the pod is unknown: " + why, "Unknown RuntimeNotReady: " + why},
		"after a reboot":   {"next", corev1.PodPending, "not started since the node rebooted: " + why, "False RuntimeNotReady: " + why},
	} {
		t.Run(name, func(t *testing.T) {
			p, rec := storedPod(t)
			before := rec.Status.DeepCopy()
			p.Status = status.Uninspected{Since: clock(90), BootID: c.boot, Message: why}.Status(&rec)
			require.Equal(t, *before, *rec.Status, "the stored status is not modified")
			require.Equal(t, c.phase, p.Status.Phase)
			for _, kind := range []corev1.PodConditionType{corev1.PodReady, corev1.ContainersReady, corev1.PodInitialized, corev1.PodReadyToStartContainers} {
				require.Equal(t, c.condition, conditionOf(p.Status, kind), kind)
			}
			require.Equal(t, "True : ", conditionOf(p.Status, corev1.PodScheduled))
			web := p.Status.ContainerStatuses[0]
			require.Equal(t, "ContainerStatusUnknown", web.State.Waiting.Reason)
			require.EqualValues(t, 2, web.RestartCount)
			require.EqualValues(t, 1, web.LastTerminationState.Terminated.ExitCode)
			require.NotNil(t, p.Status.InitContainerStatuses[0].State.Terminated, "terminated states are kept")
			require.Equal(t, diagnosis.Row{Ready: 0, Total: 2, Status: "RuntimeNotReady", Restarts: 2, Why: c.message}, diagnosis.RowOf(p))
		})
	}
	_, rec := storedPod(t)
	rec.Status.Phase = corev1.PodSucceeded
	require.Equal(t, *rec.Status, status.Uninspected{BootID: "next"}.Status(&rec), "a terminal phase is kept")
}
