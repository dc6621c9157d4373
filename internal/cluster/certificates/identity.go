package certificates

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/cert"

	"nodelet.dev/nodelet/internal/apis/kubeclient"
)

// Identity identifies a cluster by the SHA-256 hashes of the public keys of its CAs. It is empty if unknown.
type Identity []string

// Differs reports whether two clusters are known to be different. While a CA is rotated, the bundle has both the old and
// the new one, so one common key is enough.
func (i Identity) Differs(other Identity) bool {
	return len(i) > 0 && len(other) > 0 && !slices.ContainsFunc(i, func(key string) bool { return slices.Contains(other, key) })
}

func identityOf(restConfig *rest.Config) (out Identity) {
	authorities, _ := cert.ParseCertsPEM(restConfig.CAData) // without any, the identity is unknown
	for _, ca := range authorities {
		sum := sha256.Sum256(ca.RawSubjectPublicKeyInfo)
		out = append(out, hex.EncodeToString(sum[:]))
	}
	return out
}

// Cluster returns the identity of the cluster that the node belongs to, or is about to join. It sends no request.
func (c Credentials) Cluster() Identity {
	restConfig, err := kubeclient.Load(c.Kubeconfig)
	if errors.Is(err, fs.ErrNotExist) && c.Bootstrap != "" {
		restConfig, err = kubeclient.Load(c.Bootstrap)
	}
	if err != nil {
		return nil
	}
	restConfig.CertFile, restConfig.KeyFile = "", "" // they may be missing
	if rest.LoadTLSFiles(restConfig) != nil {
		return nil
	}
	return identityOf(restConfig)
}

// RemoveIssued deletes the certificates and keys of a previous cluster. A client certificate that the kubeconfig names
// is kept, because it already belongs to the new cluster.
func (c Credentials) RemoveIssued() error {
	names := []string{servingName, clientName}
	if restConfig, err := kubeclient.Load(c.Kubeconfig); err == nil && clientDir(restConfig) == filepath.Clean(c.Dir) {
		names = names[:1]
	}
	var failures []error
	for _, name := range names {
		if err := os.Remove(filepath.Join(c.Dir, name+currentSuffix)); !errors.Is(err, fs.ErrNotExist) {
			failures = append(failures, err)
		}
	}
	return errors.Join(failures...)
}
