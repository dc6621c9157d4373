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

// nodeUser begins the user name of a node.
const nodeUser = "system:node:"

// Credentials say how a node authenticates to its cluster.
type Credentials struct {
	// Kubeconfig and Bootstrap are paths; Bootstrap may be empty.
	Kubeconfig, Bootstrap string
	// Dir holds the certificates that the cluster issued.
	Dir  string
	Node string
	// Rotate says that the client certificate is renewed.
	Rotate bool
}

var errExpired = errors.New("its client certificate has expired")

// load reads the kubeconfig and the certificates that it names.
func (c Credentials) load() (*rest.Config, error) {
	access, err := kubeclient.Load(c.Kubeconfig)
	if err != nil {
		return nil, err
	}
	if err = rest.LoadTLSFiles(access); err == nil && len(access.CertData) > 0 {
		err = c.useCertificate(access)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot use kubeconfig %s: %w", c.Kubeconfig, err)
	}
	return access, nil
}

// useCertificate checks the client certificate. If it is to be renewed but is not in the file that renewals replace, it is
// copied there. kubeadm init embeds the first node's certificate, and looks for that file to finish its work.
func (c Credentials) useCertificate(access *rest.Config) error {
	c.UseRenewed(access)
	pair, err := tls.X509KeyPair(access.CertData, access.KeyData)
	if err != nil {
		return err
	}
	if time.Now().After(pair.Leaf.NotAfter) {
		return errExpired
	}
	if c.Rotate && clientDir(access) == "" && pair.Leaf.Subject.CommonName == nodeUser+c.Node {
		if err := atomicfile.Replace(c.clientFile(), slices.Concat(access.CertData, []byte("\n"), access.KeyData), 0o600); err != nil {
			return err
		}
		c.UseRenewed(access)
	}
	return nil
}

func (c Credentials) clientFile() string { return filepath.Join(c.Dir, clientName+currentSuffix) }

// UseRenewed switches access from the certificate of a kubeconfig to its renewable copy, if there is one. It writes nothing.
func (c Credentials) UseRenewed(access *rest.Config) {
	if !c.Rotate || clientDir(access) != "" || rest.LoadTLSFiles(access) != nil {
		return
	}
	data, _ := readlimit.File(c.clientFile(), maxFileBytes) // a missing file fails to parse
	stored, storedErr := tls.X509KeyPair(data, data)
	given, givenErr := tls.X509KeyPair(access.CertData, access.KeyData)
	if storedErr == nil && givenErr == nil && succeeds(stored.Leaf, given.Leaf) {
		access.CertFile, access.KeyFile, access.CertData, access.KeyData = c.clientFile(), c.clientFile(), data, data
	}
}

// succeeds reports whether next is the same certificate as first, or a usable renewal by the same authority.
func succeeds(next, first *x509.Certificate) bool {
	return next.Equal(first) || next.Subject.CommonName == first.Subject.CommonName && bytes.Equal(next.RawIssuer, first.RawIssuer) &&
		bytes.Equal(next.AuthorityKeyId, first.AuthorityKeyId) && !next.NotBefore.Before(first.NotBefore) &&
		(time.Now().Before(next.NotAfter) || next.NotAfter.After(first.NotAfter))
}
