package kubeletapi

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	authorizationv1 "k8s.io/api/authorization/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/cert"

	"nodelet.dev/nodelet/internal/apis/config"
)

// TestAttributes checks that each route is authorized with the kubelet's attributes, and denied without a grant.
func TestAttributes(t *testing.T) {
	for _, c := range []struct {
		method, path string
		want         []string
	}{
		{"GET", "/pods", []string{"get pods", "get proxy"}},
		{"GET", "/runningpods/", []string{"get pods", "get proxy"}},
		{"GET", "/healthz", []string{"get healthz", "get proxy"}},
		{"GET", "/healthz/ping", []string{"get healthz", "get proxy"}},
		{"GET", "/healthz/syncloop", []string{"get healthz", "get proxy"}},
		{"GET", "/configz", []string{"get configz", "get proxy"}},
		{"GET", "/stats/summary", []string{"get stats"}},
		{"GET", "/metrics", []string{"get metrics"}},
		{"GET", "/metrics/cadvisor", []string{"get metrics"}},
		{"GET", "/metrics/resource", []string{"get metrics"}},
		{"GET", "/metrics/probes", []string{"get metrics"}},
		{"GET", "/logs/messages", []string{"get log"}},
		{"GET", "/containerLogs/shop/web/app", []string{"get proxy"}},
		{"GET", "/exec/shop/web/app?command=sh&output=1", []string{"get proxy"}},
		{"POST", "/exec/shop/web/app?command=sh&output=1", []string{"create proxy"}},
		{"POST", "/attach/shop/web/app?output=1", []string{"create proxy"}},
		{"POST", "/portForward/shop/web", []string{"create proxy"}},
		{"PUT", "/pods", []string{"update pods", "update proxy"}},
		{"PATCH", "/metricsx", []string{"patch proxy"}},
		{"DELETE", "/", []string{"delete proxy"}},
	} {
		t.Run(c.method+" "+c.path, func(t *testing.T) {
			api, client := newFakeAPIServer(t)
			code, body := doRequest(t, newHandler(options(&fakeAgent{}, client, config.Configuration{})), "alice's", c.method, c.path)
			require.Equal(t, http.StatusForbidden, code)
			require.Contains(t, body, `user "alice" cannot `)
			var requested []string
			for _, spec := range api.accessReviews {
				requested = append(requested, spec.ResourceAttributes.Verb+" "+spec.ResourceAttributes.Subresource)
				require.Equal(t, authorizationv1.SubjectAccessReviewSpec{
					User: "alice", Groups: []string{"dev"}, Extra: map[string]authorizationv1.ExtraValue{"a": {"b"}},
					ResourceAttributes: &authorizationv1.ResourceAttributes{
						Verb: spec.ResourceAttributes.Verb, Version: "v1", Resource: "nodes", Subresource: spec.ResourceAttributes.Subresource, Name: "edge",
					},
				}, spec)
			}
			require.Equal(t, c.want, requested)
		})
	}
}

// TestAllowed checks that any one subresource suffices, and that only cached decisions apply during an outage.
func TestAllowed(t *testing.T) {
	api, client := newFakeAPIServer(t, "get proxy")
	h := newHandler(options(&fakeAgent{}, client, config.Configuration{}))
	for range 3 {
		code, body := doRequest(t, h, "alice's", http.MethodGet, "/healthz")
		require.Equal(t, http.StatusOK, code)
		require.Equal(t, "ok", body)
	}
	require.Equal(t, 1, api.tokens)
	require.Len(t, api.accessReviews, 2)
	code, body := doRequest(t, h, "alice's", http.MethodGet, "/metrics")
	require.Equal(t, http.StatusForbidden, code)
	require.Equal(t, "user \"alice\" cannot get nodes/metrics of node \"edge\": grant it by a ClusterRole with verb get on nodes/metrics\n", body)

	api.setDown(true)
	code, _ = doRequest(t, h, "alice's", http.MethodGet, "/healthz")
	require.Equal(t, http.StatusOK, code)
	code, body = doRequest(t, h, "alice's", http.MethodPost, "/exec/shop/web/app?command=sh&output=1")
	require.Equal(t, http.StatusServiceUnavailable, code)
	require.Contains(t, body, `cannot create a SubjectAccessReview for user "alice": `)
	code, body = doRequest(t, h, "bob's", http.MethodGet, "/healthz")
	require.Equal(t, http.StatusServiceUnavailable, code)
	require.Contains(t, body, "cannot create a TokenReview: ")
	api.setDown(false)
	code, _ = doRequest(t, h, "bob's", http.MethodGet, "/healthz")
	require.Equal(t, http.StatusUnauthorized, code, "an error is not cached")
}

// TestUnauthorized checks that anonymous requests are rejected.
func TestUnauthorized(t *testing.T) {
	api, client := newFakeAPIServer(t, "get proxy")
	h := newHandler(options(&fakeAgent{}, client, config.Configuration{}))
	code, body := doRequest(t, h, "", http.MethodGet, "/healthz")
	require.Equal(t, http.StatusUnauthorized, code)
	require.Equal(t, "Unauthorized: a client certificate or a bearer token is needed\n", body)
	for range 2 {
		code, body = doRequest(t, h, "bob's", http.MethodGet, "/healthz")
		require.Equal(t, http.StatusUnauthorized, code)
		require.Equal(t, "Unauthorized: the bearer token is invalid\n", body)
	}
	require.Equal(t, 1, api.tokens)
	off := config.Configuration{Authentication: config.Authentication{Webhook: config.WebhookAuthentication{Enabled: new(false)}}}
	code, _ = doRequest(t, newHandler(options(&fakeAgent{}, client, off)), "alice's", http.MethodGet, "/healthz")
	require.Equal(t, http.StatusUnauthorized, code)
	require.Equal(t, 1, api.tokens)
	require.Empty(t, api.accessReviews)
}

// TestClientCertificates checks that the CA file is reloaded.
func TestClientCertificates(t *testing.T) {
	api, client := newFakeAPIServer(t, "get healthz")
	good, bad := newAuthority(t), newAuthority(t)
	file := filepath.Join(t.TempDir(), "ca.crt")
	trust := func(a *authority) {
		text, err := cert.EncodeCertificates(a.cert)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(file, text, 0o600))
	}
	o := options(&fakeAgent{}, client, config.Configuration{Authentication: config.Authentication{X509: config.X509{ClientCAFile: file}}})
	h := newHandler(o)
	request := func(c tls.Certificate, path string) (code int, body string) {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, http.NoBody)
		r.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{c.Leaf}}
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		return w.Code, w.Body.String()
	}
	admin := good.client("admin", "system:masters")
	code, body := request(admin, "/metrics")
	require.Equal(t, http.StatusUnauthorized, code)
	require.Contains(t, body, "clientCAFile cannot be read")
	trust(good)
	code, body = request(admin, "/metrics")
	require.Equal(t, http.StatusOK, code)
	require.Equal(t, "a_metric 1\n", body)
	require.Empty(t, api.accessReviews, "system:masters needs no access review")
	code, _ = request(good.client("carol", "ops"), "/healthz")
	require.Equal(t, http.StatusOK, code)
	require.Equal(t, "carol", api.accessReviews[0].User)
	require.Equal(t, []string{"ops", "system:authenticated"}, api.accessReviews[0].Groups)
	code, body = request(bad.client("admin", "system:masters"), "/metrics")
	require.Equal(t, http.StatusUnauthorized, code)
	require.Contains(t, body, "the client certificate is not valid: ")
	code, body = request(good.client(""), "/metrics")
	require.Equal(t, http.StatusUnauthorized, code)
	require.Contains(t, body, "names no user")
	code, _ = request(good.sign(&x509.Certificate{ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}), "/metrics")
	require.Equal(t, http.StatusUnauthorized, code, "a serving certificate cannot authenticate a client")

	require.NoError(t, os.WriteFile(file, []byte("half"), 0o600))
	code, _ = request(admin, "/metrics")
	require.Equal(t, http.StatusOK, code, "the previous CA stays in use")
	text, err := cert.EncodeCertificates(bad.cert, bad.cert) // a different size, in case the mtime is equal
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(file, text, 0o600))
	code, _ = request(admin, "/metrics")
	require.Equal(t, http.StatusUnauthorized, code)
}

func TestStreamSurvivesAnOutageAndEndsWithItsGrant(t *testing.T) {
	api, client := newFakeAPIServer(t, "get proxy")
	var c config.Configuration
	c.Authorization.Webhook.CacheAuthorizedTTL = &metav1.Duration{}
	o := options(&fakeAgent{}, client, c)
	started, ended := make(chan struct{}), make(chan struct{})
	filter := &authFilter{authenticator: newAuthenticator(o), authorizer: newAuthorizer(o), recheckPeriod: 10 * time.Millisecond}
	filter.next = http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		close(started)
		<-r.Context().Done()
		close(ended)
	})
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/containerLogs/shop/web/app?follow=1", http.NoBody)
	r.Header.Set("Authorization", "Bearer alice's")
	go filter.ServeHTTP(httptest.NewRecorder(), r)
	<-started
	hasEnded := func() bool {
		select {
		case <-ended:
			return true
		default:
			return false
		}
	}
	api.setDown(true)
	require.Never(t, hasEnded, 200*time.Millisecond, 10*time.Millisecond)
	api.mu.Lock()
	clear(api.granted)
	api.mu.Unlock()
	api.setDown(false)
	require.Eventually(t, hasEnded, time.Minute, 10*time.Millisecond)
}
