package kubeletapi

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	"k8s.io/client-go/util/cert"

	"nodelet.dev/nodelet/internal/apis/agentapi"
)

// Default cache periods of accepted and rejected tokens.
const (
	defaultTokenTTL = 2 * time.Minute
	invalidTokenTTL = 10 * time.Second
)

const authenticatedGroup = "system:authenticated"

// authenticator authenticates clients by certificate or bearer token.
type authenticator struct {
	// clientCAs is nil if client certificates are disabled.
	clientCAs     *reloadable[*x509.CertPool]
	tokensEnabled bool // bearer tokens are enabled
	reviewCache[string, authenticationv1.TokenReviewStatus]
}

func newAuthenticator(o Options) *authenticator {
	c := o.Config.Load().Authentication
	a := &authenticator{tokensEnabled: c.Webhook.Enabled == nil || *c.Webhook.Enabled}
	if file := c.X509.ClientCAFile; file != "" {
		a.clientCAs = newReloadable(func() (*x509.CertPool, error) { return cert.NewPool(file) }, file)
	}
	ttl := durationOr(c.Webhook.CacheTTL, defaultTokenTTL)
	a.reviewCache = newReviewCache(func(ctx context.Context, token string) (authenticationv1.TokenReviewStatus, time.Duration, error) {
		review := &authenticationv1.TokenReview{Spec: authenticationv1.TokenReviewSpec{Token: token}}
		err := o.Cluster.Authentication.Post().Resource("tokenreviews").Body(review).Do(ctx).Into(review)
		if err != nil {
			return review.Status, 0, fmt.Errorf("cannot create a TokenReview: %w", err)
		}
		if review.Status.Authenticated {
			return review.Status, ttl, nil
		}
		return review.Status, invalidTokenTTL, nil
	})
	return a
}

// authenticate returns the user of a request. Anonymous requests are rejected.
func (a *authenticator) authenticate(r *http.Request) (authenticationv1.UserInfo, error) {
	var authErr error
	if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
		user, err := a.userOf(r.TLS.PeerCertificates)
		if err == nil {
			return user, nil
		}
		authErr = err
	}
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if token = strings.TrimSpace(token); a.tokensEnabled && strings.EqualFold(scheme, "Bearer") && token != "" {
		status, err := a.get(r.Context(), token)
		switch {
		case err != nil:
			return authenticationv1.UserInfo{}, err
		case status.Authenticated:
			return status.User, nil
		}
		authErr = errors.Join(authErr, errors.New("the bearer token is invalid"))
	}
	if authErr == nil {
		authErr = errors.New("a client certificate or a bearer token is needed")
	}
	return authenticationv1.UserInfo{}, agentapi.NewStatusError(http.StatusUnauthorized, "Unauthorized: %v", authErr)
}

// userOf verifies a client certificate. Its common name is the user, and its organizations are the groups.
func (a *authenticator) userOf(chain []*x509.Certificate) (authenticationv1.UserInfo, error) {
	var none authenticationv1.UserInfo
	if a.clientCAs == nil {
		return none, errors.New("client certificates are not accepted, because authentication.x509.clientCAFile is not set")
	}
	roots, err := a.clientCAs.get()
	if err != nil {
		return none, errors.New("client certificates are not accepted, because authentication.x509.clientCAFile cannot be read")
	}
	o := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	for _, c := range chain[1:] {
		o.Intermediates.AddCert(c)
	}
	if _, err := chain[0].Verify(o); err != nil {
		return none, fmt.Errorf("the client certificate is not valid: %w", err)
	}
	subject := chain[0].Subject
	if subject.CommonName == "" {
		return none, errors.New("the client certificate names no user")
	}
	return authenticationv1.UserInfo{
		Username: subject.CommonName, Groups: append(slices.Clone(subject.Organization), authenticatedGroup),
	}, nil
}
