package cluster

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/fakeapi"
)

// podWithVolume returns a pod with one volume.
func podWithVolume(name string, v corev1.VolumeSource) *corev1.Pod {
	p := newPod(name)
	p.Spec.ServiceAccountName = "default"
	p.Spec.Volumes = []corev1.Volume{{Name: "data", VolumeSource: v}}
	return p
}

func fromConfigMap(name string) corev1.VolumeSource {
	return corev1.VolumeSource{ConfigMap: &corev1.ConfigMapVolumeSource{Name: name}}
}

func fromToken(seconds int64) corev1.VolumeSource {
	return corev1.VolumeSource{Projected: &corev1.ProjectedVolumeSource{Sources: []corev1.VolumeProjection{
		{ServiceAccountToken: &corev1.ServiceAccountTokenProjection{Audience: "vault", ExpirationSeconds: &seconds, Path: "token"}},
	}}}
}

func fromClaim(name string) corev1.VolumeSource {
	return corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: name}}
}

// TestUnresolvedReferences checks that a pod with unresolved references is neither delivered nor treated as deleted, and blocks no
// other.
func TestUnresolvedReferences(t *testing.T) {
	for _, c := range []struct {
		resource string
		volume   corev1.VolumeSource
	}{
		{"configmaps", fromConfigMap("missing")},
		{"secrets", corev1.VolumeSource{Secret: &corev1.SecretVolumeSource{SecretName: "missing"}}},
		{"token", fromToken(3600)},
		{"persistentvolumeclaims/missing", fromClaim("missing")},
	} {
		t.Run(strings.ReplaceAll(c.resource, "/", " "), func(t *testing.T) {
			var clearFault func()
			withFixture(t, func(s *fixture) {
				clearFault = s.api.Fail(fakeapi.Fault{Path: "/" + c.resource + "$", Code: http.StatusForbidden})
				s.api.Create(podWithVolume("web", c.volume))
				s.api.Create(newPod("db"))
			}, func(s *fixture) {
				require.Equal(s, "db ?web", names(s.lastUpdate()))
				unread := s.lastUpdate().Unread
				require.Len(s, unread, 1)
				require.Len(s, s.source.Problems(), 1)
				require.Contains(s, s.source.Problems()[0].Message, "Pod shop/web is waiting: ")
				require.Contains(s, s.source.Problems()[0].Message, "injected fault")
				clearFault()
				s.settle()
				require.Equal(s, "db web", names(s.lastUpdate()))
				require.Empty(s, s.source.Problems())
				require.Empty(s, s.lastUpdate().Unread)
				for _, o := range s.lastUpdate().Objects {
					require.True(s, unread[objects.RefOf(o)], "%s was unread under another name", objects.RefOf(o))
				}

				// A terminating pod does not wait.
				s.api.Fail(fakeapi.Fault{Path: "/" + c.resource + "$", Code: http.StatusForbidden})
				terminating := podWithVolume("leaving", c.volume)
				s.api.Create(terminating)
				s.api.Delete(terminating)
				s.settle()
				require.Equal(s, "db leaving web", names(s.lastUpdate()))
			})
		})
	}
}

// TestReferences checks that an object is watched and delivered for as long as a pod refers to it.
func TestReferences(t *testing.T) {
	settings := &corev1.ConfigMap{Namespace: "shop", Name: "settings", Data: map[string]string{"color": "red"}}
	recreated := settings.DeepCopy()
	withFixture(t, func(s *fixture) {
		s.api.Create(settings)
		s.api.Create(&corev1.ConfigMap{Namespace: "shop", Name: "other"})
		s.api.Create(podWithVolume("web", fromConfigMap("settings")))
		s.api.Create(newPod("db"))
	}, func(s *fixture) {
		web := s.pod("web")
		require.Len(s, objects.OfType[*corev1.ConfigMap](s.lastUpdate().Objects), 1)
		require.Equal(s, "red", objects.OfType[*corev1.ConfigMap](s.lastUpdate().Objects)[0].Data["color"])
		s.api.Update(settings, func() { settings.Data["color"] = "blue" })
		s.settle()
		require.Equal(s, "blue", objects.OfType[*corev1.ConfigMap](s.lastUpdate().Objects)[0].Data["color"])
		require.Same(s, web, s.pod("web"))
		s.api.DeleteNow(settings)
		s.settle()
		require.Empty(s, objects.OfType[*corev1.ConfigMap](s.lastUpdate().Objects))
		require.Equal(s, "db web", names(s.lastUpdate()))

		s.api.Create(recreated)
		s.api.DeleteNow(newPod("web"))
		s.settle()
		require.Empty(s, objects.OfType[*corev1.ConfigMap](s.lastUpdate().Objects))
		before := len(s.api.Requests())
		s.api.DropWatches()
		s.settle()
		require.NotEmpty(s, s.requests(before, "/pods", http.MethodGet))
		require.Empty(s, s.requests(before, "configmaps", http.MethodGet))
	})
}

// TestTokens checks that a token is refreshed before it expires, and kept if the refresh fails.
func TestTokens(t *testing.T) {
	withFixture(t, func(s *fixture) { s.api.Create(podWithVolume("web", fromToken(3600))) }, func(s *fixture) {
		web := s.pod("web")
		requireToken := func(number string) {
			s.Helper()
			require.Len(s, objects.OfType[*corev1.Secret](s.lastUpdate().Objects), 1)
			require.Equal(s, "shop/default/vault/"+number, string(objects.OfType[*corev1.Secret](s.lastUpdate().Objects)[0].Data[pod.TokenKey]))
			require.Equal(s, "token:"+string(web.UID)+":3600:vault", objects.OfType[*corev1.Secret](s.lastUpdate().Objects)[0].Name)
			require.Equal(s, "web", names(s.lastUpdate()))
		}
		requireToken("1")
		time.Sleep(40 * time.Minute)
		requireToken("1")
		time.Sleep(10 * time.Minute)
		requireToken("2")

		s.api.Stop()
		time.Sleep(2 * time.Hour)
		requireToken("2")
		s.api.Start()
		s.settle()
		requireToken("3")

		s.api.DeleteNow(newPod("web"))
		s.settle()
		before := len(s.api.Requests())
		time.Sleep(2 * time.Hour)
		require.Empty(s, s.requests(before, "token", http.MethodPost))
	})
}

// TestClockAhead checks that the refresh time ignores clock skew.
func TestClockAhead(t *testing.T) {
	withFixture(t, func(s *fixture) { time.Sleep(3 * time.Hour) }, func(s *fixture) {
		s.api.SetClock(func() time.Time { return time.Now().Add(-2 * time.Hour) })
		s.api.Create(podWithVolume("web", fromToken(3600)))
		s.settle()
		before := len(s.api.Requests())
		time.Sleep(30 * time.Minute)
		require.Empty(s, s.requests(before, "token", http.MethodPost))
		time.Sleep(30 * time.Minute)
		require.Len(s, s.requests(before, "token", http.MethodPost), 1)
	})
}

// TestClaims checks that a claim is annotated with its volume's path or problem.
func TestClaims(t *testing.T) {
	volumes := map[string]corev1.PersistentVolumeSource{
		"host":  {HostPath: &corev1.HostPathVolumeSource{Path: "/data/host"}},
		"local": {Local: &corev1.LocalVolumeSource{Path: "/data/local"}},
		"csi":   {CSI: &corev1.CSIPersistentVolumeSource{Driver: "disks.example.com"}},
		"nfs":   {NFS: &corev1.NFSVolumeSource{Server: "files", Path: "/a"}},
		"rbd":   {RBD: &corev1.RBDPersistentVolumeSource{}},
	}
	withFixture(t, func(s *fixture) {
		for name, from := range volumes {
			s.api.Create(&corev1.PersistentVolume{
				Name: "volume-" + name, Spec: corev1.PersistentVolumeSpec{PersistentVolumeSource: from},
			})
			s.api.Create(&corev1.PersistentVolumeClaim{Namespace: "shop", Name: name})
			s.api.Create(podWithVolume(name, fromClaim(name)))
		}
	}, func(s *fixture) {
		require.Equal(s, "csi host local nfs rbd", names(s.lastUpdate()))
		require.Len(s, objects.OfType[*corev1.PersistentVolumeClaim](s.lastUpdate().Objects), len(volumes))
		require.Equal(s, "PersistentVolumeClaim shop/csi is not bound yet", s.claim("csi", "csi")[pod.VolumeProblemAnnotation])
		count := len(s.updates())
		s.settle()
		require.Equal(s, count, len(s.updates()), "a claim that stays unbound causes no update")
		for name := range volumes {
			c := &corev1.PersistentVolumeClaim{Namespace: "shop", Name: name}
			s.api.Update(c, func() { c.Spec.VolumeName, c.Status.Phase = "volume-"+name, corev1.ClaimBound })
		}
		s.settle()
		got := map[string]string{}
		for name := range volumes {
			c := s.claim(name, name)
			got[name] = c[pod.VolumeTypeAnnotation] + " " + c[pod.VolumePathAnnotation] + c[pod.VolumeProblemAnnotation]
		}
		require.Equal(s, map[string]string{
			"host": " /data/host", "local": "Local /data/local", "csi": "CSI ", "nfs": "NFS files:/a",
			"rbd": " PersistentVolume volume-rbd has an unsupported type; nodelet supports csi, nfs, hostPath and local",
		}, got)
	})
}
