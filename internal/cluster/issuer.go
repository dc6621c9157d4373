package cluster

import (
	"context"
	"fmt"
	"maps"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/pod"
)

// issuer requests the content of projected volumes that only an API server has: service account tokens, trust bundles
// and pod certificates. Each is delivered as a Secret. Only the Source's goroutine may access the map.
type issuer struct {
	client       *kubeclient.Client
	certificates map[types.NamespacedName]*podCertificate
}

// projectionContent is the content of one volume source.
type projectionContent struct {
	data map[string][]byte
	// problem explains why data is nil. The volume reports it.
	problem   string
	refreshAt time.Time
}

func unavailable(retry time.Duration, format string, args ...any) projectionContent {
	return projectionContent{problem: fmt.Sprintf(format, args...), refreshAt: time.Now().Add(retry)}
}

// fetchFuncs returns the fetch functions for a pod's projected volumes.
func (i *issuer) fetchFuncs(p *corev1.Pod) fetchFuncs[*corev1.Secret] {
	out := fetchFuncs[*corev1.Secret]{}
	for name, source := range pod.CredentialProjections(p) {
		key := types.NamespacedName{Namespace: p.Namespace, Name: name}
		if source.PodCertificate != nil && i.certificates[key] == nil {
			i.certificates[key] = &podCertificate{}
		}
		certificate := i.certificates[key]
		out[key] = func(ctx context.Context) (_ *corev1.Secret, _ time.Time, err error) {
			var got projectionContent
			switch {
			case source.ClusterTrustBundle != nil:
				got, err = i.trustBundle(ctx, source.ClusterTrustBundle)
			case source.PodCertificate != nil:
				got, err = certificate.advance(ctx, i, p, source.PodCertificate)
			default:
				got, err = i.token(ctx, p, source.ServiceAccountToken)
			}
			annotations := map[string]string{pod.SourceAnnotation: pod.ClusterSource}
			if got.data == nil {
				annotations[pod.VolumeProblemAnnotation] = got.problem
			}
			return &corev1.Secret{Namespace: key.Namespace, Name: name, Annotations: annotations, Data: got.data},
				got.refreshAt, err
		}
	}
	return out
}

// keepOnly forgets the certificates that no pod needs any more.
func (i *issuer) keepOnly(desired fetchFuncs[*corev1.Secret]) {
	maps.DeleteFunc(i.certificates, func(key types.NamespacedName, _ *podCertificate) bool { return desired[key] == nil })
}
