package status_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/podsync/diagnosis"
)

func TestRowNamesWhatBlocksReadiness(t *testing.T) {
	probe := &corev1.Probe{GRPC: &corev1.GRPCAction{Port: 90}}
	p := &corev1.Pod{
		Spec: corev1.PodSpec{
			Containers:     []corev1.Container{{Name: "c", StartupProbe: probe, ReadinessProbe: probe}},
			ReadinessGates: []corev1.PodReadinessGate{{ConditionType: "lb"}},
		},
		Status: corev1.PodStatus{Phase: corev1.PodRunning, ContainerStatuses: []corev1.ContainerStatus{{Name: "c"}}},
	}
	s := &p.Status.ContainerStatuses[0]
	s.State.Waiting = &corev1.ContainerStateWaiting{Reason: "CrashLoopBackOff", Message: "back-off 10s; restarts at T"}
	s.LastTerminationState.Terminated = &corev1.ContainerStateTerminated{Reason: "Completed"}
	require.Equal(t, "c exited with code 0", diagnosis.RowOf(p).Why)
	s.State = corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}
	require.Equal(t, "startup probe has not passed yet (gRPC port 90)", diagnosis.RowOf(p).Why)
	s.Started = new(true)
	require.Equal(t, "readiness probe is not passing (gRPC port 90)", diagnosis.RowOf(p).Why)
	s.Ready = true
	require.Equal(t, "readiness gate lb is not True", diagnosis.RowOf(p).Why)
	p.Status.Conditions = []corev1.PodCondition{{Type: "lb", Status: corev1.ConditionTrue}}
	require.Empty(t, diagnosis.RowOf(p).Why)
}
