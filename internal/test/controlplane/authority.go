package controlplane

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"path/filepath"
	"time"

	"k8s.io/client-go/util/cert"
	"k8s.io/client-go/util/keyutil"
)

// lifetime is the validity period of certificates.
const lifetime = 24 * time.Hour

// authority is the cluster's CA. All certificates share one key, which is enough for tests.
type authority struct {
	dir         string
	certificate *x509.Certificate
	key         *ecdsa.PrivateKey
}

func newAuthority(dir string) (*authority, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	encoded, err := keyutil.MarshalPrivateKeyToPEM(key)
	if err != nil {
		return nil, err
	}
	a := &authority{dir: dir, key: key}
	if err := keyutil.WriteKey(a.keyFile(), encoded); err != nil {
		return nil, err
	}
	if a.certificate, err = cert.NewSelfSignedCACert(cert.Config{CommonName: "controlplane"}, key); err != nil {
		return nil, err
	}
	return a, write(a.caFile(), a.certificate.Raw)
}

func (a *authority) keyFile() string { return filepath.Join(a.dir, "key.pem") }

func (a *authority) caFile() string { return filepath.Join(a.dir, "ca.crt") }

func write(path string, certificate []byte) error {
	return cert.WriteCert(path, pem.EncodeToMemory(&pem.Block{Type: cert.CertificateBlockType, Bytes: certificate}))
}

// issue writes a client certificate for a user and its groups, and returns the path. With an address, it is also a
// serving certificate.
func (a *authority) issue(user string, groups []string, address net.IP) (string, error) {
	now := time.Now()
	c := &x509.Certificate{
		SerialNumber: big.NewInt(now.UnixNano()), Subject: pkix.Name{CommonName: user, Organization: groups},
		NotBefore: a.certificate.NotBefore, NotAfter: now.Add(lifetime), KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	if address != nil {
		c.IPAddresses, c.ExtKeyUsage = []net.IP{address}, append(c.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	path := filepath.Join(a.dir, user+".crt")
	signed, err := x509.CreateCertificate(rand.Reader, c, a.certificate, a.key.Public(), a.key)
	if err == nil {
		err = write(path, signed)
	}
	if err != nil {
		return "", fmt.Errorf("cannot issue a certificate for %s: %w", user, err)
	}
	return path, nil
}
