package access

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdv1 "k8s.io/client-go/tools/clientcmd/api/v1"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/store"
)

const anyPort = "127.0.0.1:0"

// fixture is the state that survives agent restarts.
type fixture struct {
	t       *testing.T
	store   *store.Store
	reports chan error
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	db, err := store.Open(filepath.Join(t.TempDir(), "state.db"))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return &fixture{t: t, store: db, reports: make(chan error, 10)}
}

// open starts a Server whose handler echoes the authenticated user. The response to /watch never ends.
func (m *fixture) open() *Server {
	srv := Open(m.t.Context(), Options{
		Store: m.store, NodeName: "edge", HostIPs: func() []string { return []string{"192.0.2.7"} },
		Report: func(err error) { m.reports <- err },
		NewHandler: func(context.Context) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				user := UserOf(r.Context())
				fmt.Fprintf(w, "{%s %t}", user.Name, user.View)
				if r.URL.Path == "/watch" {
					w.(http.Flusher).Flush()
					<-r.Context().Done()
				}
			})
		},
	})
	m.t.Cleanup(srv.Close)
	return srv
}

// enable enables the API and loads the issued kubeconfig as kubectl does.
func (m *fixture) enable(srv *Server, address string, view bool) *rest.Config {
	m.t.Helper()
	file, err := srv.Enable(address, view)
	require.NoError(m.t, err)
	return restConfig(m.t, file)
}

func restConfig(t *testing.T, file *clientcmdv1.Config) *rest.Config {
	t.Helper()
	text, err := yaml.Marshal(file)
	require.NoError(t, err)
	config, err := clientcmd.RESTConfigFromKubeConfig(text)
	require.NoError(t, err)
	return config
}

func addressOf(c *rest.Config) string { return strings.TrimPrefix(c.Host, "https://") }

func (m *fixture) request(c *rest.Config, path string) (io.ReadCloser, error) {
	m.t.Helper()
	config, err := rest.TLSConfigFor(c)
	require.NoError(m.t, err)
	r, err := http.NewRequestWithContext(m.t.Context(), http.MethodGet, c.Host+path, http.NoBody)
	require.NoError(m.t, err)
	response, err := (&http.Transport{TLSClientConfig: config, DisableKeepAlives: true}).RoundTrip(r)
	if err != nil {
		return nil, err
	}
	return response.Body, nil
}

// whoami returns the user that the handler sees, or the error.
func (m *fixture) whoami(c *rest.Config) string {
	m.t.Helper()
	body, err := m.request(c, "/")
	if err != nil {
		return "error: " + err.Error()
	}
	defer func() { _ = body.Close() }()
	text, err := io.ReadAll(body)
	require.NoError(m.t, err)
	return string(text)
}

func (m *fixture) awaitServed(c *rest.Config) {
	m.t.Helper()
	require.Eventually(m.t, func() bool { return m.whoami(c) == "{nodelet-admin false}" }, time.Minute, 10*time.Millisecond)
}

func occupy(t *testing.T, address string) net.Listener {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", address)
	require.NoError(t, err)
	t.Cleanup(func() { _ = l.Close() })
	return l
}

func TestOnlyIssuedCredentialsAreAdmitted(t *testing.T) {
	m := newFixture(t)
	srv := m.open()
	admin, view := m.enable(srv, anyPort, false), m.enable(srv, "", true)
	require.Equal(t, "{nodelet-admin false}", m.whoami(admin))
	require.Equal(t, "{nodelet-view true}", m.whoami(view))
	require.Contains(t, m.whoami(rest.AnonymousClientConfig(admin)), "error: ")

	other := newFixture(t)
	foreign := other.enable(other.open(), anyPort, false)
	foreign.Host, foreign.CAData = admin.Host, admin.CAData
	require.Contains(t, m.whoami(foreign), "error: ")
}

func TestDisableEndsConnectionsAndRevokes(t *testing.T) {
	m := newFixture(t)
	srv := m.open()
	old := m.enable(srv, anyPort, false)
	watch, err := m.request(old, "/watch")
	require.NoError(t, err)
	defer func() { _ = watch.Close() }()

	require.NoError(t, srv.Disable())
	_, _ = io.Copy(io.Discard, watch) // returns because the connection was closed
	require.Contains(t, m.whoami(old), "connection refused")
	srv.Close()
	srv = m.open()
	require.False(t, srv.listening.Load(), "the API stays disabled after a restart")

	fresh := m.enable(srv, anyPort, false)
	old.Host, old.CAData = fresh.Host, fresh.CAData
	require.Contains(t, m.whoami(old), "error: ")
	require.Equal(t, "{nodelet-admin false}", m.whoami(fresh))
}

func TestRestartWaitsForItsPort(t *testing.T) {
	t.Parallel()
	m := newFixture(t)
	srv := m.open()
	admin := m.enable(srv, anyPort, false)
	srv.Close()
	srv = m.open()
	m.awaitServed(admin)
	srv.Close()

	conflictingListener := occupy(t, addressOf(admin))
	srv = m.open()
	require.ErrorContains(t, <-m.reports, "address already in use")
	_, err := srv.Enable("", false)
	require.ErrorContains(t, err, "choose another address with --address")
	require.NoError(t, conflictingListener.Close())
	m.awaitServed(admin)
}

func TestBadAddressKeepsTheListener(t *testing.T) {
	m := newFixture(t)
	srv := m.open()
	admin := m.enable(srv, anyPort, false)
	for address, want := range map[string]string{
		"6443":                             `--address "6443": must be an IP address and a port`,
		"localhost:6443":                   "must be an IP address and a port",
		occupy(t, anyPort).Addr().String(): "address already in use",
	} {
		_, err := srv.Enable(address, false)
		require.ErrorContains(t, err, want)
		m.awaitServed(admin)
	}

	moved := m.enable(srv, "127.0.0.2:0", true)
	require.Contains(t, m.whoami(admin), "connection refused")
	admin.Host = moved.Host
	m.awaitServed(admin)
}

func TestCertificatesAreValidAtAnyTime(t *testing.T) {
	ca, err := newAuthority()
	require.NoError(t, err)
	issued, err := issueClient(ca, adminName)
	require.NoError(t, err)
	certificate, err := tls.X509KeyPair(issued.Certificate, issued.Key)
	require.NoError(t, err)
	for _, year := range []int{1970, 2000, 2200} {
		config, err := mutualTLS(ca, net.IPv6loopback.String)
		require.NoError(t, err)
		config.Time = func() time.Time { return time.Date(year, time.January, 1, 0, 0, 5, 0, time.UTC) }
		config.SessionTicketsDisabled = true // writing a ticket would block on the unbuffered pipe
		a, b := net.Pipe()
		client := tls.Client(a, &tls.Config{
			RootCAs: config.ClientCAs, ServerName: serverName, Certificates: []tls.Certificate{certificate}, Time: config.Time,
		})
		connected := make(chan error, 1)
		go func() { connected <- client.HandshakeContext(t.Context()) }()
		require.NoError(t, tls.Server(b, config).HandshakeContext(t.Context()), year)
		require.NoError(t, <-connected, year)
	}
}

func TestKubeconfigUsesNodeIPForWildcardAddress(t *testing.T) {
	srv := newFixture(t).open()
	ca, err := newAuthority()
	require.NoError(t, err)
	for address, want := range map[string]string{"0.0.0.0:6443": "192.0.2.7:6443", "[::]:1": "192.0.2.7:1", "[::1]:1": "[::1]:1"} {
		s := settings{Authority: ca}
		require.NoError(t, s.Address.UnmarshalText([]byte(address)))
		file, err := srv.kubeconfig(s, false)
		require.NoError(t, err)
		require.Equal(t, want, addressOf(restConfig(t, file)))
	}
}

func TestDamagedSettingsAreReported(t *testing.T) {
	m := newFixture(t)
	require.NoError(t, m.store.PutMeta(string(storedSettings), []byte("{")))
	srv := m.open()
	require.ErrorContains(t, <-m.reports, "nodelet kubeconfig --disable")
	_, err := srv.Enable(anyPort, false)
	require.ErrorContains(t, err, "nodelet kubeconfig --disable")
	require.NoError(t, srv.Disable())
	m.awaitServed(m.enable(srv, anyPort, false))
}

func TestCertificateIsReissuedOnIPChange(t *testing.T) {
	ca, err := newAuthority()
	require.NoError(t, err)
	ip := "127.0.0.1"
	config, err := mutualTLS(ca, func() string { return ip })
	require.NoError(t, err)
	ip = "192.0.2.8"
	served, err := config.GetCertificate(nil)
	require.NoError(t, err)
	require.NoError(t, served.Leaf.VerifyHostname(ip))
}
