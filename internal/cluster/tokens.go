package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/pod"
)

// tokenMaxAge is the age at which even a long-lived token is refreshed.
const tokenMaxAge = 24 * time.Hour

// token returns a token of the pod's service account.
func (i *issuer) token(ctx context.Context, p *corev1.Pod, s *corev1.ServiceAccountTokenProjection) (projectionContent, error) {
	token, refreshAt, err := requestToken(ctx, i.client, p, s)
	if err != nil {
		return projectionContent{}, err
	}
	return projectionContent{data: map[string][]byte{pod.TokenKey: []byte(token.Token)}, refreshAt: refreshAt}, nil
}

// requestToken creates a token and returns when to refresh it. That depends only on its lifetime, so clock skew does
// not matter.
func requestToken(
	ctx context.Context, client *kubeclient.Client, p *corev1.Pod, projection *corev1.ServiceAccountTokenProjection,
) (token authenticationv1.TokenRequestStatus, refreshAt time.Time, err error) {
	r := &authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{
		ExpirationSeconds: projection.ExpirationSeconds,
		BoundObjectRef:    &authenticationv1.BoundObjectReference{APIVersion: "v1", Kind: "Pod", Name: p.Name, UID: p.UID},
	}}
	if projection.Audience != "" {
		r.Spec.Audiences = []string{projection.Audience}
	}
	requestedAt := time.Now()
	var created authenticationv1.TokenRequest
	err = client.Core.Post().Namespace(p.Namespace).Resource("serviceaccounts").Name(p.Spec.ServiceAccountName).SubResource("token").
		Body(r).Do(ctx).Into(&created)
	if err != nil {
		return token, refreshAt, fmt.Errorf("cannot get a token of service account %s/%s for pod %s: %w",
			p.Namespace, p.Spec.ServiceAccountName, p.Name, err)
	}
	lifetime := time.Duration(0)
	if seconds := created.Spec.ExpirationSeconds; seconds != nil {
		lifetime = time.Duration(*seconds) * time.Second
	}
	return created.Status, requestedAt.Add(refreshAfter(lifetime)), nil
}

// refreshAfter returns 80% of a token's lifetime, with jitter.
func refreshAfter(lifetime time.Duration) time.Duration {
	after := min(lifetime*4/5, tokenMaxAge)
	return max(after-rand.N(after/20+1), time.Second)
}
