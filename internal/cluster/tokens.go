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

// tokenMaxAge is when a token is replaced at the latest, however long it holds.
const tokenMaxAge = 24 * time.Hour

// token returns a token of the pod's service account.
func (i *issuer) token(ctx context.Context, p *corev1.Pod, s *corev1.ServiceAccountTokenProjection) (issued, error) {
	token, again, err := requestToken(ctx, i.client, p, s)
	if err != nil {
		return issued{}, err
	}
	return issued{data: map[string][]byte{pod.TokenKey: []byte(token.Token)}, again: again}, nil
}

// requestToken has the API server make a token, and returns when to ask for the next one. That goes by the age of the
// token, whatever the clocks of the machine and of the API server say.
func requestToken(
	ctx context.Context, client *kubeclient.Client, p *corev1.Pod, projection *corev1.ServiceAccountTokenProjection,
) (token authenticationv1.TokenRequestStatus, again time.Time, err error) {
	r := &authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{
		ExpirationSeconds: projection.ExpirationSeconds,
		BoundObjectRef:    &authenticationv1.BoundObjectReference{APIVersion: "v1", Kind: "Pod", Name: p.Name, UID: p.UID},
	}}
	if projection.Audience != "" {
		r.Spec.Audiences = []string{projection.Audience}
	}
	asked := time.Now()
	var made authenticationv1.TokenRequest
	err = client.Core.Post().Namespace(p.Namespace).Resource("serviceaccounts").Name(p.Spec.ServiceAccountName).SubResource("token").
		Body(r).Do(ctx).Into(&made)
	if err != nil {
		return token, again, fmt.Errorf("cannot get a token of service account %s/%s for pod %s: %w",
			p.Namespace, p.Spec.ServiceAccountName, p.Name, err)
	}
	life := time.Duration(0)
	if seconds := made.Spec.ExpirationSeconds; seconds != nil {
		life = time.Duration(*seconds) * time.Second
	}
	return made.Status, asked.Add(refreshAfter(life)), nil
}

// refreshAfter returns the age at which a token is replaced that holds for so long: at four fifths of it, and not all
// at once.
func refreshAfter(life time.Duration) time.Duration {
	after := min(life*4/5, tokenMaxAge)
	return max(after-rand.N(after/20+1), time.Second)
}
