package problems

import (
	"testing"

	"github.com/stretchr/testify/require"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/workload"
)

// The tests of the whole agent cannot cover this rule, because only containerd reports downloads.
func TestPendingJobIsNotStuckDuringADownload(t *testing.T) {
	state := State{
		Pods: []corev1.Pod{{
			Namespace: "shop", Name: "backup-0", Annotations: map[string]string{apps.Annotation: "Job/backup"},
			Status: corev1.PodStatus{Phase: corev1.PodPending},
		}},
		Initialized: true,
		Workloads: []workload.Progress{{
			Key: apps.ParseKey("shop/job/backup"), Object: &batchv1.Job{}, Status: apps.Status{Reason: apps.ReasonRunning},
		}},
	}

	found := Find(&state)
	require.Len(t, found, 1)
	require.Equal(t, apps.ProblemJobFailed, found[0].Kind)
	require.Equal(t, stuckJobGrace, found[0].Grace)

	state.Downloading = true
	require.Empty(t, Find(&state), "on a slow link, a download can take longer than the grace period")
}
