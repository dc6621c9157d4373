package certificates

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/host/atomicfile"
)

// Bootstrap joins a node to a cluster: it gets the node's first client certificate with the credentials of the bootstrap
// kubeconfig, and writes the kubeconfig that names it. It does nothing if the kubeconfig is there and its certificate has
// not expired. It waits until the cluster signs the certificate, for which an administrator may be needed, or ctx ends.
func Bootstrap(ctx context.Context, kubeconfigPath, bootstrapKubeconfigPath, dir, nodeName string) error {
	missing := usable(kubeconfigPath)
	if missing == nil {
		return nil
	}
	if !errors.Is(missing, fs.ErrNotExist) && !errors.Is(missing, errExpired) {
		return missing
	}
	if bootstrapKubeconfigPath == "" {
		return fmt.Errorf("%w; a bootstrap kubeconfig is needed to get a certificate", missing)
	}
	config, err := kubeclient.Load(bootstrapKubeconfigPath)
	if err != nil {
		return err
	}
	client, err := kubeclient.New(config, "nodelet")
	if err != nil {
		return err
	}
	// A certificate that is there may be of another cluster.
	c := NewClient(dir, nodeName)
	if err := c.request(ctx, client.Certificates); err != nil {
		return fmt.Errorf("cannot get a client certificate for node %s: %w", nodeName, err)
	}
	return writeKubeconfig(kubeconfigPath, bootstrapKubeconfigPath, c.file)
}

var errExpired = errors.New("its client certificate has expired")

// usable returns why a kubeconfig cannot be used, or nil.
func usable(path string) error {
	config, err := kubeclient.Load(path)
	if err != nil {
		return err
	}
	if err := rest.LoadTLSFiles(config); err != nil {
		return fmt.Errorf("cannot use kubeconfig %s: %w", path, err)
	}
	if len(config.CertData) == 0 {
		return nil // it has credentials of another kind
	}
	c, err := tls.X509KeyPair(config.CertData, config.KeyData)
	if err == nil && time.Now().After(c.Leaf.NotAfter) {
		err = errExpired
	}
	if err != nil {
		return fmt.Errorf("cannot use kubeconfig %s: %w", path, err)
	}
	return nil
}

// writeKubeconfig writes a kubeconfig for the cluster of another one, with a file that has a certificate and its key.
func writeKubeconfig(path, bootstrapPath, certificate string) error {
	config, err := clientcmd.LoadFromFile(bootstrapPath)
	if err == nil {
		err = clientcmdapi.MinifyConfig(config)
	}
	if err == nil {
		err = clientcmd.ResolveLocalPaths(config)
	}
	if err != nil {
		return fmt.Errorf("cannot use kubeconfig %s: %w", bootstrapPath, err)
	}
	user := config.Contexts[config.CurrentContext].AuthInfo
	config.AuthInfos = map[string]*clientcmdapi.AuthInfo{user: {ClientCertificate: certificate, ClientKey: certificate}}
	data, err := clientcmd.Write(*config)
	if err == nil {
		err = atomicfile.Replace(path, data, 0o600)
	}
	if err != nil {
		return fmt.Errorf("cannot write kubeconfig %s: %w", path, err)
	}
	return nil
}
