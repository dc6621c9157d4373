package certificates

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"k8s.io/client-go/rest"

	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/host/atomicfile"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

// nodeUser is the user name prefix of nodes.
const nodeUser = "system:node:"

// Credentials configures how a node authenticates to its cluster.
type Credentials struct {
	// Kubeconfig and Bootstrap are paths; Bootstrap may be empty.
	Kubeconfig, Bootstrap string
	// Dir holds the certificates that the cluster issued.
	Dir  string
	Node string
	// Rotate enables client certificate rotation.
	Rotate bool
}

var errExpired = errors.New("its client certificate has expired")

// load reads the kubeconfig and the certificates that it names.
func (c Credentials) load() (*rest.Config, error) {
	restConfig, err := kubeclient.Load(c.Kubeconfig)
	if err != nil {
		return nil, err
	}
	if err = rest.LoadTLSFiles(restConfig); err == nil && len(restConfig.CertData) > 0 {
		err = c.useCertificate(restConfig)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot use kubeconfig %s: %w", c.Kubeconfig, err)
	}
	return restConfig, nil
}

// useCertificate validates the client certificate. With rotation enabled, it copies a certificate from elsewhere to
// kubelet-client-current.pem. kubeadm init embeds the first node's certificate in the kubeconfig, and later checks for
// that file.
func (c Credentials) useCertificate(restConfig *rest.Config) error {
	c.UseRenewed(restConfig)
	pair, err := tls.X509KeyPair(restConfig.CertData, restConfig.KeyData)
	if err != nil {
		return err
	}
	if time.Now().After(pair.Leaf.NotAfter) {
		return errExpired
	}
	if c.Rotate && clientDir(restConfig) == "" && pair.Leaf.Subject.CommonName == nodeUser+c.Node {
		if err := atomicfile.Replace(c.clientFile(), slices.Concat(restConfig.CertData, []byte("\n"), restConfig.KeyData), 0o600); err != nil {
			return err
		}
		c.UseRenewed(restConfig)
	}
	return nil
}

func (c Credentials) clientFile() string { return filepath.Join(c.Dir, clientName+currentSuffix) }

// UseRenewed points restConfig at the rotated copy of its client certificate, if there is one. It writes no files.
func (c Credentials) UseRenewed(restConfig *rest.Config) {
	if !c.Rotate || clientDir(restConfig) != "" || rest.LoadTLSFiles(restConfig) != nil {
		return
	}
	data, _ := readlimit.File(c.clientFile(), maxFileBytes) // a missing file fails to parse
	stored, storedErr := tls.X509KeyPair(data, data)
	given, givenErr := tls.X509KeyPair(restConfig.CertData, restConfig.KeyData)
	if storedErr == nil && givenErr == nil && isRenewalOf(stored.Leaf, given.Leaf) {
		restConfig.CertFile, restConfig.KeyFile, restConfig.CertData, restConfig.KeyData = c.clientFile(), c.clientFile(), data, data
	}
}

// isRenewalOf reports whether next is the same certificate as first, or a usable renewal by the same authority.
func isRenewalOf(next, first *x509.Certificate) bool {
	return next.Equal(first) || next.Subject.CommonName == first.Subject.CommonName && bytes.Equal(next.RawIssuer, first.RawIssuer) &&
		bytes.Equal(next.AuthorityKeyId, first.AuthorityKeyId) && !next.NotBefore.Before(first.NotBefore) &&
		(time.Now().Before(next.NotAfter) || next.NotAfter.After(first.NotAfter))
}
