package agent

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// A Deployment's pods have stable names, get a new image in place one at a time, and are terminated on scale-down.
func TestDeployment(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		apply := func(o apps.Object) { s.sendSet(objects.Set{Source: "file", Workloads: []apps.Object{o}}) }
		apply(deploymentOf(3, "app:1"))
		s.advance(time.Second)
		require.Equal(s, []string{"web-0 main", "web-1 main", "web-2 main"}, s.running())
		uid := s.uid("web-1")
		apply(deploymentOf(3, "app:2"))
		s.advance(time.Minute)
		require.Equal(s, uid, s.uid("web-1"), "updated in place")
		require.Equal(s, "app:2", s.getPod("web-0").Spec.Containers[0].Image)
		s.restart()
		apply(deploymentOf(1, "app:2"))
		s.advance(time.Minute)
		require.Equal(s, []string{"web-0 main"}, s.running())
		require.Len(s, s.calls("CreateContainer", ""), 7, "two for each replica, and the surge pod")
	})
}

// A Job runs once, even across agent restarts.
func TestJobRunsOnce(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		apply := func(o apps.Object) { s.sendSet(objects.Set{Source: "file", Workloads: []apps.Object{o}}) }
		apply(jobOf("fill", "app:1"))
		s.advance(time.Minute)
		require.Equal(s, corev1.PodSucceeded, s.getPod("fill-0").Status.Phase)
		for range 3 {
			s.restart()
			apply(jobOf("fill", "app:1"))
			s.advance(time.Minute)
		}
		require.Len(s, s.calls("CreateContainer", ""), 1)
		apply(jobOf("fill", "app:2"))
		s.advance(time.Minute)
		require.Len(s, s.calls("CreateContainer", ""), 2, "a changed template runs the Job again")
	})
}

// Each pod has its own claim, which outlives the pod, the StatefulSet and the agent.
func TestClaimsOfStatefulSet(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		apply := func(replicas int32) {
			s.sendSet(objects.Set{Source: "file", Workloads: []apps.Object{apis.DefaultWorkload[apps.Object](&appsv1.StatefulSet{
				ObjectMeta: metaOf("db"), Spec: appsv1.StatefulSetSpec{
					Replicas: &replicas, Selector: &metav1.LabelSelector{},
					Template: corev1.PodTemplateSpec{Spec: corev1.PodSpec{Containers: []corev1.Container{
						{Name: "main", Image: "db:1", VolumeMounts: []corev1.VolumeMount{{Name: "data", MountPath: "/data"}}},
					}}},
					VolumeClaimTemplates: []corev1.PersistentVolumeClaim{{Name: "data"}},
				},
			})}})
			s.advance(time.Minute)
		}
		apply(2)
		require.Equal(s, []string{"db-0 main", "db-1 main"}, s.running())
		dataFile := filepath.Join(s.cfg.RootDirectory, "claims", "shop", "data-db-1", "precious")
		require.NoError(s, os.WriteFile(dataFile, nil, 0o600))
		apply(1)
		require.Equal(s, []string{"db-0 main"}, s.running())
		s.sendSet(objects.Set{Source: "file"})
		s.advance(time.Minute)
		s.restart()
		s.sendSet(objects.Set{Source: "file"})
		s.advance(time.Minute)
		require.Empty(s, s.running())
		require.FileExists(s, dataFile)
		apply(2)
		require.Equal(s, []string{"db-0 main", "db-1 main"}, s.running())
		require.FileExists(s, dataFile)
	})
}
