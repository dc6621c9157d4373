package cluster

import (
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
)

func podWithProjection(s corev1.VolumeProjection) *corev1.Pod {
	return podWithVolume("web", corev1.VolumeSource{Projected: &corev1.ProjectedVolumeSource{Sources: []corev1.VolumeProjection{s}}})
}

func pemOf(contents ...string) string {
	var text []byte
	for _, c := range contents {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: []byte(c)})...)
	}
	return string(text)
}

// projectedCertificates returns the certificates and the error of the only projection. The Source emits the pod in
// either case, so that it gets a status and an event.
func (s *fixture) projectedCertificates() (certificates, problem string) {
	s.Helper()
	require.Equal(s, "web", names(s.lastUpdate()))
	secrets := objects.OfType[*corev1.Secret](s.lastUpdate().Objects)
	require.Len(s, secrets, 1)
	return string(secrets[0].Data[pod.CertificatesKey]), secrets[0].Annotations[pod.VolumeProblemAnnotation]
}

func bundle(name, signer, version, text string) *certificatesv1.ClusterTrustBundle {
	return &certificatesv1.ClusterTrustBundle{
		Name: name, Labels: map[string]string{"v": version},
		Spec: certificatesv1.ClusterTrustBundleSpec{SignerName: signer, TrustBundle: text},
	}
}

func TestTrustBundleSelection(t *testing.T) {
	type selection = corev1.ClusterTrustBundleProjection
	live := &metav1.LabelSelector{MatchLabels: map[string]string{"v": "live"}}
	for name, c := range map[string]struct {
		selection     selection
		want, problem string
	}{
		"name":             {selection{Name: new("two")}, pemOf("b", "c"), ""},
		"labels":           {selection{SignerName: new("a/b"), LabelSelector: live}, pemOf("a", "b"), ""},
		"empty selector":   {selection{SignerName: new("a/b"), LabelSelector: &metav1.LabelSelector{}}, pemOf("a", "b", "c"), ""},
		"no selector":      {selection{SignerName: new("a/b"), Optional: new(true)}, "", ""},
		"missing optional": {selection{Name: new("none"), Optional: new(true)}, "", ""},
		"missing":          {selection{Name: new("none")}, "", `no ClusterTrustBundle has the name "none"`},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(s *fixture) {
				s.api.Create(bundle("one", "a/b", "live", "a comment\n"+pemOf("b", "a")))
				s.api.Create(bundle("two", "a/b", "next", pemOf("b", "c")))
				s.api.Create(bundle("foreign", "c/d", "live", pemOf("d")))
				s.api.Create(podWithProjection(corev1.VolumeProjection{ClusterTrustBundle: &c.selection}))
			}, func(s *fixture) {
				got, problem := s.projectedCertificates()
				require.Equal(s, []string{c.want, c.problem}, []string{got, problem})
			})
		})
	}
}

func TestTrustBundleFollowsChangesAndSurvivesOutages(t *testing.T) {
	b := bundle("one", "", "", pemOf("a"))
	withFixture(t, func(s *fixture) {
		s.api.Create(podWithProjection(corev1.VolumeProjection{ClusterTrustBundle: &corev1.ClusterTrustBundleProjection{Name: &b.Name}}))
	}, func(s *fixture) {
		requireIssued := func(want string) {
			s.settle()
			got, _ := s.projectedCertificates()
			require.Equal(s, want, got)
		}
		s.api.Create(b)
		requireIssued(pemOf("a"))
		s.api.Update(b, func() { b.Spec.TrustBundle = pemOf("b") })
		requireIssued(pemOf("b"))
		updateCount := len(s.updates())
		s.api.Stop()
		requireIssued(pemOf("b"))
		s.api.Start()
		requireIssued(pemOf("b"))
		require.Len(s, s.updates(), updateCount, "unchanged content causes no update")
	})
}

// pendingRequest returns the only PodCertificateRequest that no signer has answered.
func (s *fixture) pendingRequest() *certificatesv1.PodCertificateRequest {
	s.Helper()
	var all certificatesv1.PodCertificateRequestList
	s.api.List(&all)
	var pending []*certificatesv1.PodCertificateRequest
	for i := range all.Items {
		if len(all.Items[i].Status.Conditions) == 0 {
			pending = append(pending, &all.Items[i])
		}
	}
	require.Len(s, pending, 1)
	return pending[0]
}

func TestPodCertificateIsIssuedRenewedAndRefused(t *testing.T) {
	account := &corev1.ServiceAccount{Namespace: "shop", Name: "default"}
	withFixture(t, func(s *fixture) {
		s.api.Create(account)
		s.api.Create(podWithProjection(corev1.VolumeProjection{PodCertificate: &corev1.PodCertificateProjection{
			SignerName: "a/b", KeyType: "ECDSAP256", CredentialBundlePath: "bundle", UserAnnotations: map[string]string{"a/c": "d"},
		}}))
	}, func(s *fixture) {
		respond := func(condition, chain string) {
			r := s.pendingRequest()
			s.api.Update(r, func() {
				r.Status = certificatesv1.PodCertificateRequestStatus{
					Conditions: []metav1.Condition{{Type: condition, Reason: "Policy", Message: "no"}}, CertificateChain: chain,
					BeginRefreshAt: &metav1.Time{Time: time.Now().Add(time.Hour)},
				}
			})
			s.settle()
		}
		requireIssued := func(want, problem string) {
			got, why := s.projectedCertificates()
			require.Equal(s, want, got)
			require.Regexp(s, problem, why)
		}
		requireIssued("", "signer a/b has not answered")
		s.api.DeleteNow(s.pendingRequest())
		s.settle()
		spec := s.pendingRequest().Spec
		require.Equal(s, []any{s.pod("web").UID, account.UID, map[string]string{"a/c": "d"}},
			[]any{spec.PodUID, spec.ServiceAccountUID, spec.UnverifiedUserAnnotations})
		respond(certificatesv1.PodCertificateRequestConditionTypeIssued, pemOf("leaf", "ca"))
		requireIssued(pemOf("leaf", "ca"), "^$")

		time.Sleep(time.Hour)
		require.NotEqual(s, spec.StubPKCS10Request, s.pendingRequest().Spec.StubPKCS10Request)
		requireIssued(pemOf("leaf", "ca"), "^$")
		respond(certificatesv1.PodCertificateRequestConditionTypeDenied, "")
		requireIssued("", "signer a/b refused .*: Policy: no")
		time.Sleep(deniedRetry)
		respond(certificatesv1.PodCertificateRequestConditionTypeIssued, pemOf("next"))
		requireIssued(pemOf("next"), "^$")
	})
}

func TestKeysMatchTheirCSR(t *testing.T) {
	needs.Long(t)
	for _, keyType := range []string{"RSA3072", "ECDSAP256", "ECDSAP384", "ECDSAP521", "ED25519"} {
		keyPEM, csr, err := newKey(keyType)
		require.NoError(t, err)
		request, err := x509.ParseCertificateRequest(csr)
		require.NoError(t, err)
		require.NoError(t, request.CheckSignature())
		block, _ := pem.Decode(keyPEM)
		key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
		require.NoError(t, err)
		require.True(t, request.PublicKey.(interface{ Equal(crypto.PublicKey) bool }).Equal(key.(crypto.Signer).Public()), keyType)
	}
	_, _, err := newKey("ROT13")
	require.EqualError(t, err, `unsupported keyType "ROT13"`)
}
