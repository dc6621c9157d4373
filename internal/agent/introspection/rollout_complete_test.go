package introspection

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
)

func TestRolloutIsNotCompleteBeforeItsControllerSeesACrash(t *testing.T) {
	now, web := time.Now(), apps.Key{Kind: "Deployment", Name: "web"}
	report := &podsync.Report{
		Pod:    &corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "main"}}}},
		Status: &corev1.PodStatus{},
		Observed: pod.Observation{Containers: []pod.Container{
			{Name: "main", SandboxID: "sandbox", State: pod.StateExited, StartedAt: now.Add(-time.Hour)},
		}},
	}
	report.Record.SetContainer("main", pod.ContainerRecord{Exit: &pod.Exit{SandboxID: "sandbox", ExitCode: 1, FinishedAt: now}})

	r := agentapi.Rollout{Phase: apps.RolloutComplete}
	runningPods{web: {report}}.confirm(&r, web, &revision.ReleaseState{}, now)
	require.Equal(t, apps.RolloutProgressing, r.Phase)
}
