package cluster

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/apis/pv"
	"nodelet.dev/nodelet/internal/pod"
)

func TestClaimCarriesGroupAndRefusesMountOptions(t *testing.T) {
	volume := &corev1.PersistentVolume{
		Name: "disk", Annotations: map[string]string{pv.GroupAnnotation: "1234"},
		Spec: corev1.PersistentVolumeSpec{
			PersistentVolumeSource: corev1.PersistentVolumeSource{Local: &corev1.LocalVolumeSource{Path: "/data"}}, MountOptions: []string{"noexec"},
		},
	}
	claim := &corev1.PersistentVolumeClaim{Namespace: "shop", Name: "data"}
	withFixture(t, func(s *fixture) {
		s.api.Create(volume)
		s.api.Create(claim)
		s.api.Update(claim, func() { claim.Spec.VolumeName, claim.Status.Phase = volume.Name, corev1.ClaimBound })
		s.api.Create(podWithVolume("db", fromClaim("data")))
	}, func(s *fixture) {
		delivered := func() map[string]string {
			return objects.OfType[*corev1.PersistentVolumeClaim](s.lastUpdate().Objects)[0].Annotations
		}
		require.Equal(s, "1234", delivered()[pv.GroupAnnotation])
		require.Equal(s, "/data", delivered()[pod.VolumePathAnnotation])
		require.Contains(s, delivered()[pod.VolumeProblemAnnotation], "PersistentVolume disk: spec.mountOptions (noexec) are not supported")

		s.api.Update(volume, func() { volume.Spec.MountOptions = nil })
		time.Sleep(volumeRetry)
		s.settle()
		require.Empty(s, delivered()[pod.VolumeProblemAnnotation])
	})
}

// claim returns the annotations of a claim as it is delivered to a pod.
func (s *fixture) claim(podName, name string) map[string]string {
	s.Helper()
	for _, c := range objects.OfType[*corev1.PersistentVolumeClaim](s.lastUpdate().Objects) {
		if c.Name == pod.PerPodClaimName(s.pod(podName), name) {
			return c.Annotations
		}
	}
	require.FailNow(s, "the claim is not delivered", name)
	return nil
}

// bind creates a claim that is bound to a new hostPath volume at /VOLUME.
func (s *fixture) bind(name, volume string, owners ...metav1.OwnerReference) *corev1.PersistentVolumeClaim {
	claim := &corev1.PersistentVolumeClaim{Namespace: "shop", Name: name, OwnerReferences: owners}
	s.api.Create(claim)
	s.api.Create(&corev1.PersistentVolume{Name: volume, Spec: corev1.PersistentVolumeSpec{
		PersistentVolumeSource: corev1.PersistentVolumeSource{HostPath: &corev1.HostPathVolumeSource{Path: "/" + volume}},
		ClaimRef:               &corev1.ObjectReference{UID: claim.UID},
	}})
	s.api.Update(claim, func() { claim.Spec.VolumeName, claim.Status.Phase = volume, corev1.ClaimBound })
	return claim
}

func TestRecreatedClaimHasItsNewVolume(t *testing.T) {
	withFixture(t, nil, func(s *fixture) {
		claim := s.bind("data", "old")
		s.api.Create(podWithVolume("first", fromClaim("data")))
		s.settle()
		s.api.DeleteNow(claim)
		claim = s.bind("data", "new")
		s.api.Create(podWithVolume("second", fromClaim("data")))
		s.settle()
		require.Equal(s, "/old", s.claim("first", "data")[pod.VolumePathAnnotation])
		require.Equal(s, "/new", s.claim("second", "data")[pod.VolumePathAnnotation])

		s.api.Update(claim, func() { claim.Spec.VolumeName = "old" })
		s.api.Create(podWithVolume("third", fromClaim("data")))
		s.settle()
		require.Contains(s, s.claim("third", "data")[pod.VolumeProblemAnnotation], "PersistentVolume old of claim shop/data is bound to another claim")
	})
}

func TestEphemeralClaimMustBelongToItsPod(t *testing.T) {
	withFixture(t, nil, func(s *fixture) {
		foreign := s.bind("web-scratch", "foreign")
		p := newPod("web")
		p.Spec.Volumes = []corev1.Volume{{Name: "scratch", Ephemeral: &corev1.EphemeralVolumeSource{}}}
		s.api.Create(p)
		s.settle()
		require.Contains(s, s.claim("web", "web-scratch")[pod.VolumeProblemAnnotation], "was not created for pod shop/web")
		require.Empty(s, s.claim("web", "web-scratch")[pod.VolumePathAnnotation])

		s.api.DeleteNow(foreign)
		s.bind("web-scratch", "own", *metav1.NewControllerRef(p, corev1.SchemeGroupVersion.WithKind("Pod")))
		s.settle()
		require.Equal(s, "/own", s.claim("web", "web-scratch")[pod.VolumePathAnnotation])
	})
}
