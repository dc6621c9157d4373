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

// useCertificate checks the client certificate, and makes it renewable if that is configured.
func (c Credentials) useCertificate(access *rest.Config) error {
	given, err := tls.X509KeyPair(access.CertData, access.KeyData)
	if err != nil {
		return err
	}
	leaf := given.Leaf
	if c.Rotate && clientDir(access) == "" && leaf.Subject.CommonName == nodeUser+c.Node {
		if leaf, err = c.takeOver(access, leaf); err != nil {
			return err
		}
	}
	if time.Now().After(leaf.NotAfter) {
		return errExpired
	}
	return nil
}

// takeOver switches access to the file that renewals replace, and copies the kubeconfig's certificate there unless the
// file has its successor. kubeadm init embeds the first node's certificate, and looks for that file to finish its work.
func (c Credentials) takeOver(access *rest.Config, given *x509.Certificate) (*x509.Certificate, error) {
	file := filepath.Join(c.Dir, clientName+currentSuffix)
	data, err := readlimit.File(file, maxFileBytes)
	var stored tls.Certificate
	if err == nil {
		stored, err = tls.X509KeyPair(data, data)
	}
	if err != nil || !succeeds(stored.Leaf, given) {
		data, stored.Leaf = slices.Concat(access.CertData, []byte("\n"), access.KeyData), given
		if err := atomicfile.Replace(file, data, 0o600); err != nil {
			return nil, err
		}
	}
	access.CertFile, access.KeyFile, access.CertData, access.KeyData = file, file, data, data
	return stored.Leaf, nil
}

// succeeds reports whether next is the same certificate as first, or a usable renewal by the same authority.
func succeeds(next, first *x509.Certificate) bool {
	return next.Equal(first) || next.Subject.CommonName == first.Subject.CommonName && bytes.Equal(next.RawIssuer, first.RawIssuer) &&
		bytes.Equal(next.AuthorityKeyId, first.AuthorityKeyId) && !next.NotBefore.Before(first.NotBefore) &&
		(time.Now().Before(next.NotAfter) || next.NotAfter.After(first.NotAfter))
}
