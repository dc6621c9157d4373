package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// TestRenamedClaimTemplateIsRefused checks that a database keeps its claim (INV-31), whenever the edit is made.
func TestRenamedClaimTemplateIsRefused(t *testing.T) {
	for _, from := range []string{objects.FileSource, source.HTTPName} {
		t.Run(from, func(t *testing.T) {
			withAgent(t, fakecri.Options{}, []string{from}, func(s *testAgent) {
				applyTemplate := func(template string) {
					set := &appsv1.StatefulSet{ObjectMeta: metaOf("db"), Spec: appsv1.StatefulSetSpec{
						Selector: &metav1.LabelSelector{}, Template: corev1.PodTemplateSpec{Spec: newPod("").Spec},
						VolumeClaimTemplates: []corev1.PersistentVolumeClaim{{ObjectMeta: metav1.ObjectMeta{Name: template}}},
					}}
					set.Annotations[pod.SourceAnnotation] = from
					set.Spec.Template.Spec.Containers[0].VolumeMounts = []corev1.VolumeMount{{Name: template, MountPath: "/data"}}
					s.sendSet(objects.Set{Source: from, Workloads: []apps.Object{apis.DefaultWorkload[apps.Object](set)}})
					s.advance(time.Minute)
				}
				problems := func() []string { return s.a.Status(s.Context()).Sources[0].Problems }
				requireRenameRejected := func() {
					s.Helper()
					applyTemplate("pgdata")
					require.Len(s, problems(), 1)
					require.Contains(s, problems()[0], `StatefulSet shop/db: spec.volumeClaimTemplates: Forbidden: template "data" is replaced by "pgdata"`)
					require.Equal(s, map[string]string{"data-db-0": agentapi.ClaimBound}, claimStates(s))
					require.Equal(s, []string{"db-0 main"}, s.running())
					require.Len(s, s.calls("CreateContainer", ""), 1)
				}
				applyTemplate("data")
				requireRenameRejected()
				requireRenameRejected()
				s.restart()
				requireRenameRejected()
				applyTemplate("data")
				require.Empty(s, problems())
				s.restart() // the edit is made while the agent is down
				requireRenameRejected()

				s.sendSet(objects.Set{Source: from})
				s.advance(time.Minute)
				applyTemplate("pgdata")
				require.Empty(s, problems())
				require.Equal(s, agentapi.ClaimBound, claimStates(s)["pgdata-db-0"])
			})
		})
	}
}
