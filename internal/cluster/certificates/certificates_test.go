package certificates

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/test/fakeapi"
)

func newClient(t *testing.T, kubeconfig string) *kubeclient.Client {
	t.Helper()
	config, err := kubeclient.Load(kubeconfig)
	require.NoError(t, err)
	c, err := kubeclient.New(config, "nodelet/test")
	require.NoError(t, err)
	return c
}

// requests returns the CertificateSigningRequests of a cluster.
func requests(s *fakeapi.Server) []certificatesv1.CertificateSigningRequest {
	var all certificatesv1.CertificateSigningRequestList
	s.List(&all)
	return all.Items
}

func obtain(ctx context.Context, kubeconfig, bootstrap, dir string) error {
	_, err := Credentials{Kubeconfig: kubeconfig, Bootstrap: bootstrap, Dir: dir, Node: "edge"}.Obtain(ctx)
	return err
}

// requireIssued checks the result of Obtain for a certificate that may expire before it is first used.
func requireIssued(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, errExpired) {
		require.NoError(t, err)
	}
}

// startObtain runs Obtain in the background.
func startObtain(t *testing.T, kubeconfig, bootstrap, dir string) (ended <-chan error, stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	done := make(chan error, 1)
	go func() { done <- obtain(ctx, kubeconfig, bootstrap, dir) }()
	return done, cancel
}

// TestBootstrap covers TLS bootstrapping, a restart while the request is pending, and an expired certificate.
func TestBootstrap(t *testing.T) {
	s := fakeapi.New(t)
	dir := t.TempDir()
	kubeconfig, bootstrap := filepath.Join(dir, "kubeconfig"), s.Kubeconfig()
	ended, stop := startObtain(t, kubeconfig, bootstrap, dir)
	s.WaitFor(func() bool { return len(requests(s)) == 1 })
	stop()
	require.ErrorIs(t, <-ended, context.Canceled)

	ended, _ = startObtain(t, kubeconfig, bootstrap, dir)
	require.Equal(t, 1, s.Sign(time.Second))
	requireIssued(t, <-ended)
	require.Len(t, requests(s), 1, "a restarted agent reuses the pending request")
	info, err := os.Stat(filepath.Join(dir, "kubelet-client-current.pem"))
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o600), info.Mode())

	s.WaitFor(func() bool { return obtain(t.Context(), kubeconfig, "", dir) != nil })
	require.EqualError(t, obtain(t.Context(), kubeconfig, "", dir), "cannot use kubeconfig "+kubeconfig+
		": its client certificate has expired; a bootstrap kubeconfig is needed to get a certificate")
	ended, _ = startObtain(t, kubeconfig, bootstrap, dir)
	s.WaitFor(func() bool { return s.Sign(time.Hour) == 1 })
	require.NoError(t, <-ended)

	require.NoError(t, newClient(t, kubeconfig).Core.Get().Resource("nodes").Do(t.Context()).Error())
	all := s.Requests()
	require.Equal(t, "system:node:edge", all[len(all)-1].User)
	require.NoError(t, obtain(t.Context(), kubeconfig, "/nowhere", dir))
	require.Len(t, s.Requests(), len(all), "a valid certificate needs no requests")
	require.NoError(t, os.Remove(filepath.Join(dir, "kubelet-client-current.pem")))
	ended, _ = startObtain(t, kubeconfig, bootstrap, dir)
	s.WaitFor(func() bool { return s.Sign(time.Hour) == 1 })
	require.NoError(t, <-ended)
}

// TestDeniedCSR checks that a denial is reported, and that the next request uses a new key.
func TestDeniedCSR(t *testing.T) {
	s := fakeapi.New(t)
	dir := t.TempDir()
	ended, _ := startObtain(t, filepath.Join(dir, "kubeconfig"), s.Kubeconfig(), dir)
	s.WaitFor(func() bool { return len(requests(s)) == 1 })
	r := requests(s)[0]
	s.Update(&r, func() {
		r.Status.Conditions = []certificatesv1.CertificateSigningRequestCondition{
			{Type: certificatesv1.CertificateDenied, Status: corev1.ConditionTrue, Reason: "Unknown", Message: "no such machine"},
		}
	})
	require.EqualError(t, <-ended, "cannot get a client certificate for node edge: CertificateSigningRequest "+r.Name+
		" was refused: Unknown: no such machine")
	require.NoFileExists(t, filepath.Join(dir, "kubelet-client-next.key"))
}

// TestRun checks that the serving certificate is renewed before it expires, and when the node's addresses change.
func TestRun(t *testing.T) {
	s := fakeapi.New(t)
	var address atomic.Value
	address.Store("10.0.0.1")
	dir := t.TempDir()
	c := NewServing(dir, "edge", func() []string { return []string{"edge.lan", address.Load().(string)} })
	c.checkPeriod = 10 * time.Millisecond
	_, err := c.GetCertificate(nil)
	require.EqualError(t, err, "the cluster has not signed the certificate kubelet-server-current.pem of node edge yet")

	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	client := newClient(t, s.Kubeconfig()).Certificates
	go func() { c.Run(ctx, client); close(ended) }()
	defer func() { cancel(); <-ended }()
	signAndWait := func(lifetime time.Duration, hosts ...string) {
		t.Helper()
		s.WaitFor(func() bool { return s.Sign(lifetime) == 1 })
		s.WaitFor(func() bool {
			got, err := c.GetCertificate(nil)
			return err == nil && slices.Equal(hostsOf(got.Leaf), hosts) && got.Leaf.NotAfter.Sub(got.Leaf.NotBefore) == lifetime
		})
	}
	signAndWait(2*time.Second, "10.0.0.1", "edge.lan")
	signAndWait(time.Hour, "10.0.0.1", "edge.lan")
	address.Store("fd00::1")
	signAndWait(2*time.Hour, "edge.lan", "fd00::1")
	require.Len(t, requests(s), 3)

	kept, err := NewServing(dir, "edge", c.hosts).GetCertificate(nil)
	require.NoError(t, err, "it is loaded after a restart")
	require.Equal(t, []string{"edge.lan", "fd00::1"}, hostsOf(kept.Leaf))
}
