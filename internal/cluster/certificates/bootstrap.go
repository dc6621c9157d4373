package certificates

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/host/atomicfile"
)

// Obtain returns the node's client configuration. If the kubeconfig is missing or its certificate has expired, it first
// performs TLS bootstrapping and writes the kubeconfig.
func (c Credentials) Obtain(ctx context.Context) (*rest.Config, error) {
	restConfig, missing := c.load()
	if !errors.Is(missing, fs.ErrNotExist) && !errors.Is(missing, errExpired) {
		return restConfig, missing
	}
	if c.Bootstrap == "" {
		return nil, fmt.Errorf("%w; a bootstrap kubeconfig is needed to get a certificate", missing)
	}
	config, err := kubeclient.Load(c.Bootstrap)
	if err != nil {
		return nil, fmt.Errorf("%w; a bootstrap kubeconfig is needed to get a certificate: %w", missing, err)
	}
	client, err := kubeclient.New(config, "nodelet")
	if err != nil {
		return nil, err
	}
	// An existing certificate may be of another cluster.
	certificate := NewClient(c.Dir, c.Node)
	if err := certificate.request(ctx, client.Certificates); err != nil {
		return nil, fmt.Errorf("cannot get a client certificate for node %s: %w", c.Node, err)
	}
	if err := writeKubeconfig(c.Kubeconfig, c.Bootstrap, certificate.file); err != nil {
		return nil, err
	}
	return c.load()
}

// writeKubeconfig writes a kubeconfig with the bootstrap kubeconfig's cluster and the given certificate file.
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
