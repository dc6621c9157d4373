package access

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"k8s.io/client-go/util/keyutil"
)

// serverName is in every serving certificate, so that a kubeconfig also works through a tunnel or at a new address.
const serverName = "nodelet"

// keyPair is a certificate and its key, in PEM.
type keyPair struct {
	Certificate []byte `json:"certificate"`
	Key         []byte `json:"key"`
}

func newAuthority() (keyPair, error) {
	return sign(nil, &x509.Certificate{
		Subject: pkix.Name{CommonName: "nodelet-ca"}, IsCA: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
	})
}

// issueClient returns a client certificate that the authority ca signed.
func issueClient(ca keyPair, name string) (keyPair, error) {
	return sign(&ca, &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
}

// issueServer returns a serving certificate for names and IP addresses.
func issueServer(ca keyPair, hosts []string) (tls.Certificate, error) {
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: serverName}, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	issued, err := sign(&ca, template)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(issued.Certificate, issued.Key)
}

// servingTLS returns a configuration whose certificate is reissued when it no longer covers all of hosts().
func servingTLS(ca keyPair, hosts func() []string) *tls.Config {
	var current atomic.Pointer[tls.Certificate]
	get := func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		names := hosts()
		if cert := current.Load(); cert != nil && !slices.ContainsFunc(names, func(n string) bool { return cert.Leaf.VerifyHostname(n) != nil }) {
			return cert, nil
		}
		cert, err := issueServer(ca, names)
		if err == nil {
			current.Store(&cert)
		}
		return &cert, err
	}
	return &tls.Config{GetCertificate: get, MinVersion: tls.VersionTLS12, NextProtos: []string{"h2", "http/1.1"}}
}

// mutualTLS returns a configuration that requires a client certificate signed by ca. Its serving certificate covers the
// current ip().
func mutualTLS(ca keyPair, ip func() string) (*tls.Config, error) {
	config := servingTLS(ca, func() []string { return []string{serverName, "localhost", ip()} })
	config.ClientCAs, config.ClientAuth = x509.NewCertPool(), tls.RequireAndVerifyClientCert
	config.ClientCAs.AppendCertsFromPEM(ca.Certificate)
	_, err := config.GetCertificate(nil)
	return config, err
}

// sign generates a key and its certificate, which is self-signed if ca is nil. The certificate is valid at any time,
// because a host without an RTC battery boots with a wrong clock. It is revoked by discarding the CA.
func sign(ca *keyPair, template *x509.Certificate) (keyPair, error) {
	template.NotBefore, template.NotAfter = time.Unix(0, 0), time.Date(9999, time.December, 31, 23, 59, 59, 0, time.UTC) // RFC 5280, 4.1.2.5
	template.BasicConstraintsValid = true
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return keyPair{}, err
	}
	signer := tls.Certificate{Leaf: template, PrivateKey: key}
	if ca != nil {
		if signer, err = tls.X509KeyPair(ca.Certificate, ca.Key); err != nil {
			return keyPair{}, fmt.Errorf("cannot read the certificate authority: %w", err)
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, signer.Leaf, key.Public(), signer.PrivateKey)
	if err != nil {
		return keyPair{}, fmt.Errorf("cannot sign a certificate: %w", err)
	}
	keyPEM, err := keyutil.MarshalPrivateKeyToPEM(key)
	return keyPair{Certificate: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), Key: keyPEM}, err
}
