package cluster

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

func TestClaimCarriesGroupAndRefusesMountOptions(t *testing.T) {
	volume := &corev1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{Name: "disk", Annotations: map[string]string{claims.GroupAnnotation: "1234"}},
		Spec: corev1.PersistentVolumeSpec{
			PersistentVolumeSource: corev1.PersistentVolumeSource{Local: &corev1.LocalVolumeSource{Path: "/data"}}, MountOptions: []string{"noexec"},
		},
	}
	claim := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "data"}}
	onStage(t, func(s *stage) {
		s.api.Create(volume)
		s.api.Create(claim)
		s.api.Update(claim, func() { claim.Spec.VolumeName, claim.Status.Phase = volume.Name, corev1.ClaimBound })
		s.api.Create(with("db", fromClaim("data")))
	}, func(s *stage) {
		delivered := func() map[string]string {
			return objects.Of[*corev1.PersistentVolumeClaim](s.set().Objects)[0].Annotations
		}
		require.Equal(s, "1234", delivered()[claims.GroupAnnotation])
		require.Equal(s, "/data", delivered()[pod.VolumePathAnnotation])
		require.Contains(s, delivered()[pod.VolumeProblemAnnotation], "PersistentVolume disk: spec.mountOptions (noexec) are not supported")

		s.api.Update(volume, func() { volume.Spec.MountOptions = nil })
		time.Sleep(volumeRetry)
		s.settle()
		require.Empty(s, delivered()[pod.VolumeProblemAnnotation])
	})
}
