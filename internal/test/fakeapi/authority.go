package fakeapi

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/cert"
)

// authority signs the certificates of the cluster.
type authority struct {
	certificate *x509.Certificate
	key         crypto.Signer
	serving     tls.Certificate // of the server itself
}

func newAuthority(tb testing.TB) *authority {
	tb.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(tb, err)
	a := &authority{key: key}
	a.certificate, err = cert.NewSelfSignedCACert(cert.Config{CommonName: "fakeapi"}, key)
	require.NoError(tb, err)
	signed, err := a.sign(&x509.Certificate{
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}, key.Public(), 24*time.Hour)
	require.NoError(tb, err)
	a.serving = tls.Certificate{Certificate: [][]byte{signed}, PrivateKey: key}
	return a
}

func (a *authority) pem() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: cert.CertificateBlockType, Bytes: a.certificate.Raw})
}

// sign returns a certificate in DER.
func (a *authority) sign(template *x509.Certificate, key crypto.PublicKey, lifetime time.Duration) ([]byte, error) {
	now := time.Now()
	template.SerialNumber = big.NewInt(now.UnixNano())
	template.NotBefore, template.NotAfter, template.KeyUsage = now, now.Add(lifetime), x509.KeyUsageDigitalSignature
	return x509.CreateCertificate(rand.Reader, template, a.certificate, key, a.key)
}

// user returns a request's user name, and an error if its client certificate is invalid.
func (a *authority) user(r *http.Request) (string, error) {
	if len(r.TLS.PeerCertificates) == 0 {
		return strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "), nil
	}
	roots := x509.NewCertPool()
	roots.AddCert(a.certificate)
	c := r.TLS.PeerCertificates[0]
	_, err := c.Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	return c.Subject.CommonName, err
}

// Sign approves and signs all pending CertificateSigningRequests, and returns their number. The certificates are valid
// from now, with times truncated to seconds.
func (s *Server) Sign(lifetime time.Duration) int {
	s.t.Helper()
	var all certificatesv1.CertificateSigningRequestList
	s.List(&all)
	all.Items = slices.DeleteFunc(all.Items, func(r certificatesv1.CertificateSigningRequest) bool { return r.Status.Certificate != nil })
	for i := range all.Items {
		r := &all.Items[i]
		block, _ := pem.Decode(r.Spec.Request)
		require.NotNil(s.t, block, "CertificateSigningRequest %s has no PEM", r.Name)
		request, err := x509.ParseCertificateRequest(block.Bytes)
		require.NoError(s.t, err)
		usage := x509.ExtKeyUsageClientAuth
		if slices.Contains(r.Spec.Usages, certificatesv1.UsageServerAuth) {
			usage = x509.ExtKeyUsageServerAuth
		}
		signed, err := s.ca.sign(&x509.Certificate{
			Subject: pkix.Name{CommonName: request.Subject.CommonName, Organization: request.Subject.Organization}, DNSNames: request.DNSNames,
			IPAddresses: request.IPAddresses, ExtKeyUsage: []x509.ExtKeyUsage{usage},
		}, request.PublicKey, lifetime)
		require.NoError(s.t, err)
		s.Update(r, func() {
			r.Status.Conditions = []certificatesv1.CertificateSigningRequestCondition{
				{Type: certificatesv1.CertificateApproved, Status: corev1.ConditionTrue, Reason: "Test", LastUpdateTime: metav1.Now()},
			}
			r.Status.Certificate = pem.EncodeToMemory(&pem.Block{Type: cert.CertificateBlockType, Bytes: signed})
		})
	}
	return len(all.Items)
}
