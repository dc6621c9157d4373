package status_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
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

func TestRowNamesTheSidecarThatKeepsAJobRunning(t *testing.T) {
	running := corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}
	exited := func(code int32) corev1.ContainerState {
		return corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: code}}
	}
	injected, stopped := corev1.EnvVar{Name: "IS_INJECTED", Value: "true"}, corev1.EnvVar{Name: pod.JobSidecarEnv, Value: "true"}
	for name, tt := range map[string]struct {
		policy corev1.RestartPolicy
		main   corev1.ContainerState
		env    []corev1.EnvVar
		want   bool
	}{
		"succeeded":           {corev1.RestartPolicyOnFailure, exited(0), []corev1.EnvVar{injected}, true},
		"failed":              {corev1.RestartPolicyNever, exited(1), []corev1.EnvVar{injected}, true},
		"about to be retried": {corev1.RestartPolicyOnFailure, exited(1), []corev1.EnvVar{injected}, false},
		"still working":       {corev1.RestartPolicyNever, running, []corev1.EnvVar{injected}, false},
		"no Job":              {corev1.RestartPolicyAlways, exited(0), []corev1.EnvVar{injected}, false},
		"its own container":   {corev1.RestartPolicyNever, exited(0), nil, false},
		"being stopped":       {corev1.RestartPolicyNever, exited(0), []corev1.EnvVar{injected, stopped}, false},
	} {
		p := &corev1.Pod{
			Spec: corev1.PodSpec{RestartPolicy: tt.policy, Containers: []corev1.Container{{Name: "log", Env: tt.env}, {Name: "main"}}},
			Status: corev1.PodStatus{
				Phase:             corev1.PodRunning,
				ContainerStatuses: []corev1.ContainerStatus{{Name: "log", State: running, Ready: true}, {Name: "main", State: tt.main}},
			},
		}
		require.Equal(t, tt.want, strings.Contains(diagnosis.RowOf(p).Why, "the injected sidecar log keeps it running"), name)
	}
}
