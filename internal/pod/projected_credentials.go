package pod

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"iter"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"
)

// Keys of the Secrets that hold the credentials which a cluster issued for a projected volume.
const (
	TokenKey        = "token"
	CertificatesKey = "certificates"
	PrivateKeyKey   = "key"
)

// CredentialProjections yields a pod's service account token, trust bundle and pod certificate projections, keyed by
// IssuedName.
func CredentialProjections(p *corev1.Pod) iter.Seq2[string, *corev1.VolumeProjection] {
	return func(yield func(string, *corev1.VolumeProjection) bool) {
		for i := range p.Spec.Volumes {
			projected := p.Spec.Volumes[i].Projected
			for j := 0; projected != nil && j < len(projected.Sources); j++ {
				s := &projected.Sources[j]
				if name := IssuedName(p, s); name != "" && !yield(name, s) {
					return
				}
			}
		}
	}
}

// IssuedName returns the name of the internal Secret, in the pod's namespace, that caches a token, a trust bundle or a
// pod certificate. It is "" for other projections. The colon in the name prevents collisions with real Secrets.
func IssuedName(p *corev1.Pod, s *corev1.VolumeProjection) string {
	switch t, b := s.ServiceAccountToken, s.ClusterTrustBundle; {
	case t != nil:
		return fmt.Sprintf("token:%s:%d:%s", p.UID, ptr.Deref(t.ExpirationSeconds, 0), t.Audience)
	case b != nil: // shared by pods with the same selection
		return "trust:" + digest(b.Name, b.SignerName, b.LabelSelector, b.Optional)
	case s.PodCertificate != nil:
		return fmt.Sprintf("certificate:%s:%s", p.UID, digest(s.PodCertificate))
	}
	return ""
}

func digest(values ...any) string {
	text, _ := json.Marshal(values) // API types always encode
	return fmt.Sprintf("%.16x", sha256.Sum256(text))
}

// UncachedSecretPrefix begins the name of an empty Secret that is stored instead of one that must not be cached. Until the
// API server responds, optional references treat the Secret as unknown rather than absent.
const UncachedSecretPrefix = "withheld:"

// UncachedSecretKey returns the key of the placeholder for a Secret that must not be cached.
func UncachedSecretKey(secret ObjectKey) ObjectKey {
	secret.Name = UncachedSecretPrefix + secret.Name
	return secret
}
