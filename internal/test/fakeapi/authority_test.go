package fakeapi

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509/pkix"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	certificatesv1 "k8s.io/api/certificates/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/cert"
	"k8s.io/client-go/util/keyutil"

	"nodelet.dev/nodelet/internal/apis/kubeclient"
)

// The server authenticates clients by the certificates that it signed, until they expire.
func TestSign(t *testing.T) {
	s := New(t)
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	request, err := cert.MakeCSR(key, &pkix.Name{CommonName: "system:node:edge", Organization: []string{"system:nodes"}}, nil, nil)
	require.NoError(t, err)
	r := &certificatesv1.CertificateSigningRequest{
		GenerateName: "csr-",
		Spec: certificatesv1.CertificateSigningRequestSpec{
			Request: request, SignerName: certificatesv1.KubeAPIServerClientKubeletSignerName, Usages: []certificatesv1.KeyUsage{certificatesv1.UsageClientAuth},
		},
	}
	config := s.Config()
	config.BearerToken = ""
	config.KeyData, err = keyutil.MarshalPrivateKeyToPEM(key)
	require.NoError(t, err)
	requestWithCertificate := func(lifetime time.Duration) error {
		s.Create(r)
		require.Equal(t, 1, s.Sign(lifetime))
		require.True(t, s.Get(r))
		config.CertData = r.Status.Certificate
		c, err := kubeclient.New(config, "nodelet/test")
		require.NoError(t, err)
		r.ObjectMeta = metav1.ObjectMeta{GenerateName: "csr-"}
		return c.Core.Get().Resource("nodes").Do(t.Context()).Error()
	}
	require.NoError(t, requestWithCertificate(time.Hour))
	require.Equal(t, "system:node:edge", s.Requests()[0].User)
	require.True(t, apierrors.IsUnauthorized(requestWithCertificate(-time.Minute)))
}
