package preflight

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/client-go/rest"
)

func certificate(t *testing.T, user, group string, from, until time.Time) []byte {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	cert := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: user, Organization: []string{group}}, NotBefore: from, NotAfter: until,
	}
	der, err := x509.CreateCertificate(rand.Reader, cert, cert, key.Public(), key)
	require.NoError(t, err)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

func TestClientCertificate(t *testing.T) {
	now := time.Date(2026, 5, 1, 0, 0, 0, 0, time.UTC)
	day := 24 * time.Hour
	for _, c := range []struct {
		user, group string
		from, until time.Duration
		status      Status
		message     string
	}{
		{"system:node:edge", "system:nodes", -day, 100 * day, OK, "system:node:edge until 2026-08-09, for https://api"},
		{"system:node:edge", "system:nodes", -day, 3 * day, Warn, "the client certificate expires on 2026-05-04"},
		{"system:node:edge", "system:nodes", -2 * day, -day, Fail, "the client certificate expired on 2026-04-30"},
		{"system:node:edge", "system:nodes", day, 2 * day, Fail, "the client certificate is valid only from 2026-05-02 00:00:00 on"},
		{"system:node:other", "system:nodes", -day, 100 * day, Fail, "the client certificate is for node other, but this node is edge"},
		{"system:node:edge", "people", -day, 100 * day, Fail, "its user system:node:edge is not in group system:nodes"},
	} {
		restConfig := &rest.Config{Host: "https://api"}
		restConfig.CertData = certificate(t, c.user, c.group, now.Add(c.from), now.Add(c.until))
		r := checkClientCertificate(now, restConfig, "edge")
		require.Equal(t, c.status, r.Status)
		require.Equal(t, c.message, r.Message)
		require.Equal(t, c.status == OK, r.Fix == "")
	}
}

func TestAPIServer(t *testing.T) {
	code := http.StatusOK
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		require.Equal(t, "/api/v1/nodes/edge", r.URL.Path)
		w.WriteHeader(code)
	}))
	defer server.Close()
	restConfig := &rest.Config{Host: server.URL}
	check := func(now time.Time) []Result { return checkAPIServer(t.Context(), now, restConfig, "edge") }

	list := check(time.Now())
	require.Len(t, list, 1)
	require.Contains(t, list[0].Message, "certificate signed by unknown authority")
	require.Equal(t, "correct certificate-authority in the kubeconfig", list[0].Fix)

	restConfig.CAData = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	for c, status := range map[int]Status{200: OK, 404: OK, 401: Fail, 403: Fail, 500: Fail} {
		code = c
		list = check(time.Now())
		require.Len(t, list, 1)
		require.Equal(t, status, list[0].Status, c)
	}
	list = check(time.Now().Add(-time.Hour))
	require.Len(t, list, 2)
	// The Date header has a resolution of one second.
	require.Regexp(t, "^the clock of this machine is -(1h0m0s|59m59s) from that of the API server", list[1].Message)

	server.Close()
	require.Contains(t, check(time.Now())[0].Message, "cannot reach "+restConfig.Host)
}
