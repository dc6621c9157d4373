package introspection

import (
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/values"
	"nodelet.dev/nodelet/internal/podsync/diagnosis"
	"nodelet.dev/nodelet/internal/telemetry/metrics"
)

func TestRevisionFailureIsPublished(t *testing.T) {
	failure := &apps.RevisionFailure{Changed: []apps.Change{{What: "ConfigMap", Name: "edited"}}}
	web := &appsv1.Deployment{}
	for _, name := range []string{"edited", "unchanged"} {
		source := corev1.VolumeSource{ConfigMap: &corev1.ConfigMapVolumeSource{Name: name}}
		web.Spec.Template.Spec.Volumes = append(web.Spec.Template.Spec.Volumes, corev1.Volume{VolumeSource: source})
	}
	s := &Snapshot{
		Workloads: []workload.Progress{{Key: apps.KeyOf(web), Object: web, Status: apps.Status{Reason: apps.ReasonRolledBack, Failure: failure}}},
		SidecarSets: []controller.SidecarSetView{
			{Set: &kruise.SidecarSet{}},
			{Set: &kruise.SidecarSet{}, Progress: sidecarset.Progress{State: sidecarset.StateRolledBack, Failure: failure}},
		},
	}
	r := workloadRollout(s.Workloads[0], nil, nil)
	require.Same(t, failure, r.Failure)
	require.Equal(t, []agentapi.RolloutInput{{Kind: "ConfigMap", Name: "edited"}}, r.Inputs)
	require.Equal(t, []agentapi.Rollout{{Kind: kruise.Kind, Phase: apps.RolloutFailed, Reason: apps.ReasonRolledBack, Failure: failure}}, failedSidecarSets(s, nil))
	require.Equal(t, []metrics.Revision{{Kind: "Deployment", Failed: true}, {Kind: kruise.Kind}, {Kind: kruise.Kind, Failed: true}}, revisionsOf(s))
}

func TestPodState(t *testing.T) {
	for reason, want := range map[string]agentapi.PodState{
		"ImagePullBackOff": agentapi.PodCannotStart, "CreateContainerConfigError": agentapi.PodCannotStart,
		"ContainerCreating": agentapi.PodCreating, "CrashLoopBackOff": "", "": agentapi.PodUnready,
	} {
		statuses := []corev1.ContainerStatus{{Name: "c", State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}}}
		if reason != "" {
			statuses = append(statuses, corev1.ContainerStatus{State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: reason}}})
		}
		p := &corev1.Pod{Status: corev1.PodStatus{Phase: corev1.PodRunning, ContainerStatuses: statuses}}
		p.Spec.Containers = []corev1.Container{{Name: "c"}}
		require.Equal(t, want, describePod(p, diagnosis.FaultsOf(p)).State, reason)
	}
}

// oneSecret has the Secret shop/db with the key user.
type oneSecret struct{ values.Objects }

func (oneSecret) Secret(key pod.ObjectKey) (*corev1.Secret, bool) {
	return &corev1.Secret{Data: map[string][]byte{"user": nil}}, key.Namespace == "shop" && key.Name == "db"
}

func TestWaitEndsWhenItsSecretExists(t *testing.T) {
	for awaited, hasEnded := range map[pod.Awaited]bool{
		{Kind: "Secret", Name: "shop/db"}:                  true,
		{Kind: "Secret", Name: "shop/db", Key: "user"}:     true,
		{Kind: "Secret", Name: "shop/db", Key: "password"}: false,
		{Kind: "Secret", Name: "other/db"}:                 false,
	} {
		r := agentapi.Rollout{Awaited: awaited, Pod: agentapi.RolloutPod{Name: "web-0"}}
		dropEndedWait(&r, oneSecret{})
		require.Equal(t, hasEnded, r.Pod.Name == "", awaited)
	}
}
