package controller

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/pod"
)

// On a full disk, a worker starts no container either. But its flush may succeed before the next save of the workload does.
func TestPodWaitsUntilTheEndOfItsCopyIsSaved(t *testing.T) {
	w := testManager(t, objects.FileSource).workloads
	desired := testPod("db-0", func(p *corev1.Pod) { p.Annotations[pod.WorkloadAnnotation] = "Deployment/db" })
	owner, _ := apps.OwnerOf(desired)
	finished := revision.ClaimCopy{Stage: revision.Restorable}
	w.states[owner] = workload.State{Rollout: workload.Rollout{ReleaseState: revision.ReleaseState{Copy: finished}}}
	w.stored.failed = true

	w.copies[owner] = &copyWatch{saved: revision.ClaimCopy{Stage: revision.Copying}}
	require.NotNil(t, w.ClaimWait(desired))
	w.copies[owner].saved = finished
	require.Nil(t, w.ClaimWait(desired))
}
