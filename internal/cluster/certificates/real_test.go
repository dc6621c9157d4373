package certificates

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/test/controlplane"
	"nodelet.dev/nodelet/internal/test/needs"
)

// TestRealCertificates bootstraps and rotates a certificate against a real control plane.
func TestRealCertificates(t *testing.T) {
	needs.Isolation(t)
	tools := controlplane.FindForTest(t, "../../..")
	dir := t.TempDir()
	plane := controlplane.ForTest(t, controlplane.Options{Tools: tools, Dir: filepath.Join(dir, "controlplane"), Address: "127.0.0.1"})
	bootstrap, err := plane.Kubeconfig("newcomer", controlplane.Bootstrappers)
	require.NoError(t, err)
	kubeconfig := filepath.Join(dir, "kubeconfig")
	require.NoError(t, obtain(t.Context(), kubeconfig, bootstrap, dir))
	connectAsNode := func() (string, *kubeclient.Client) {
		config, err := kubeclient.Load(kubeconfig)
		require.NoError(t, err)
		client, err := kubeclient.New(config, "test")
		require.NoError(t, err)
		err = client.Core.Get().Resource("nodes").Name("edge").Do(t.Context()).Error()
		require.True(t, apierrors.IsNotFound(err), "the node is authorized but not registered: %v", err)
		return clientDir(config), client
	}
	certificateDir, client := connectAsNode()

	c := NewClient(certificateDir, "edge")
	first := c.current.Load()
	c.current.Store(&keyPair{Certificate: first.Certificate, renewAt: time.Now()})
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { c.Run(ctx, client.Certificates); close(ended) }()
	defer func() { cancel(); <-ended }()
	for deadline := time.Now().Add(time.Minute); c.current.Load().Leaf.Equal(first.Leaf); time.Sleep(100 * time.Millisecond) {
		require.True(t, time.Now().Before(deadline), "the certificate was not rotated")
	}
	connectAsNode()
}
