package certificates

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/host/atomicfile"
	"nodelet.dev/nodelet/internal/test/fakeapi"
)

// writeEmbeddedKubeconfig writes a kubeconfig with a new certificate in it, as kubeadm init does.
func writeEmbeddedKubeconfig(t *testing.T, s *fakeapi.Server, kubeconfig string, lifetime time.Duration) {
	t.Helper()
	dir := t.TempDir()
	issued := filepath.Join(dir, "kubeconfig")
	ended, _ := startObtain(t, issued, s.Kubeconfig(), dir)
	s.WaitFor(func() bool { return s.Sign(lifetime) == 1 })
	requireIssued(t, <-ended)
	c, err := clientcmd.LoadFromFile(issued)
	require.NoError(t, err)
	require.NoError(t, clientcmdapi.FlattenConfig(c))
	data, err := clientcmd.Write(*c)
	require.NoError(t, err)
	require.NoError(t, atomicfile.Replace(kubeconfig, data, 0o600))
}

// startConnection connects, and runs the Connection until the test ends. user sends a request and returns the authenticated user
// name.
func startConnection(t *testing.T, s *fakeapi.Server, c Credentials) (conn *Connection, user func() string, ended <-chan error) {
	t.Helper()
	conn, err := c.Connect(t.Context())
	require.NoError(t, err)
	conn.reloadPeriod = 20 * time.Millisecond
	client, err := kubeclient.New(conn.Config(), "test")
	require.NoError(t, err)
	result := make(chan error, 1)
	var running sync.WaitGroup
	running.Go(func() { result <- conn.Run(t.Context(), func(error) {}) })
	t.Cleanup(running.Wait)
	return conn, func() string {
		if client.Core.Get().Resource("nodes").Do(t.Context()).Error() != nil {
			return ""
		}
		all := s.Requests()
		return all[len(all)-1].User
	}, result
}

func newCredentials(t *testing.T) Credentials {
	t.Helper()
	dir := t.TempDir()
	return Credentials{Kubeconfig: filepath.Join(dir, "kubelet.conf"), Dir: filepath.Join(dir, "pki"), Node: "edge", Rotate: true}
}

func TestEmbeddedCertificateIsRenewed(t *testing.T) {
	s, c := fakeapi.New(t), newCredentials(t)
	writeEmbeddedKubeconfig(t, s, c.Kubeconfig, time.Hour)
	conn, user, _ := startConnection(t, s, c)
	require.FileExists(t, filepath.Join(c.Dir, "kubelet-client-current.pem"), "kubeadm looks for it")
	require.Equal(t, "system:node:edge", user())

	cert, first := conn.Renewable(), conn.current.Load()
	cert.current.Store(&keyPair{Certificate: cert.current.Load().Certificate, renewAt: time.Now()})
	ctx, stop := context.WithCancel(t.Context())
	var renewal sync.WaitGroup
	renewal.Go(func() { cert.Run(ctx, newClient(t, c.Kubeconfig).Certificates) })
	s.WaitFor(func() bool { return s.Sign(48*time.Hour) == 1 })
	s.WaitFor(func() bool { return conn.current.Load() != first && user() == "system:node:edge" })
	stop()
	renewal.Wait()

	restarted, err := c.Connect(t.Context())
	require.NoError(t, err)
	require.Greater(t, time.Until(restarted.Renewable().NotAfter()), 24*time.Hour, "the embedded certificate must not replace the renewed one")

	writeEmbeddedKubeconfig(t, fakeapi.New(t), c.Kubeconfig, time.Hour)
	restarted, err = c.Connect(t.Context())
	require.NoError(t, err)
	require.Less(t, time.Until(restarted.Renewable().NotAfter()), 2*time.Hour, "a certificate from another cluster replaces the stored one")
}

func TestExpiredCertificateIsBootstrappedAgain(t *testing.T) {
	s, c := fakeapi.New(t), newCredentials(t)
	c.Bootstrap = s.Kubeconfig()
	writeEmbeddedKubeconfig(t, s, c.Kubeconfig, time.Hour)
	conn, user, _ := startConnection(t, s, c)
	// Certificates have whole seconds. If both were issued in the same one, the first would count as a renewal of the second.
	time.Sleep(time.Second)
	writeEmbeddedKubeconfig(t, s, c.Kubeconfig, time.Second)
	s.WaitFor(func() bool { return s.Sign(48*time.Hour) == 1 })
	s.WaitFor(func() bool {
		return time.Until(conn.Renewable().NotAfter()) > 24*time.Hour && user() == "system:node:edge"
	})
}

func TestReplacedKubeconfigIsReloaded(t *testing.T) {
	s, c := fakeapi.New(t), newCredentials(t)
	c.Kubeconfig = s.Kubeconfig()
	conn, user, ended := startConnection(t, s, c)
	require.Equal(t, "test", user())
	require.Nil(t, conn.Renewable())

	require.NoError(t, os.WriteFile(c.Kubeconfig, []byte("half: ["), 0o600))
	time.Sleep(5 * conn.reloadPeriod)
	require.Equal(t, "test", user(), "the previous credentials stay in use")

	writeEmbeddedKubeconfig(t, s, c.Kubeconfig, time.Hour)
	s.WaitFor(func() bool { return user() == "system:node:edge" })

	writeEmbeddedKubeconfig(t, fakeapi.New(t), c.Kubeconfig, time.Hour)
	require.ErrorContains(t, <-ended, "now names another API server or CA")
}

func TestIdentitySurvivesCARotation(t *testing.T) {
	require.False(t, Identity{"old"}.Differs(Identity{"new", "old"}))
	require.False(t, Identity{"new", "old"}.Differs(Identity{"new"}))
	require.False(t, Identity{}.Differs(Identity{"new"}), "state of a release that stored no identity")
	require.True(t, Identity{"old"}.Differs(Identity{"new"}))
}
