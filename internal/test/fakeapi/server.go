package fakeapi

import (
	"crypto/tls"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"
)

// Request is one that came to the server, also if a fault kept it from an answer.
type Request struct {
	Method string
	Path   string
	Query  url.Values
	Time   time.Time
	// User is the common name of the client's certificate, or its bearer token.
	User string
}

// Server is an API server. Its methods are safe for concurrent use, but for Stop and Start.
type Server struct {
	t       testing.TB
	api     *api
	ca      *authority
	address string
	memory  *memory          // nil for one on a socket
	http    *httptest.Server // nil while the server is stopped

	mu       sync.Mutex // guards the rest
	requests []Request
	faults   []*Fault
}

// New starts a server, which ends with the test.
func New(tb testing.TB) *Server {
	tb.Helper()
	s := newServer(tb)
	// A socket that only holds the port: nobody else gets it while the server is stopped, and who connects is refused.
	held, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	require.NoError(tb, err)
	tb.Cleanup(func() { require.NoError(tb, syscall.Close(held)) })
	require.NoError(tb, syscall.SetsockoptInt(held, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1))
	require.NoError(tb, syscall.Bind(held, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	name, err := syscall.Getsockname(held)
	require.NoError(tb, err)
	s.address = net.JoinHostPort("127.0.0.1", strconv.Itoa(name.(*syscall.SockaddrInet4).Port)) //nolint:errcheck // it is what was bound
	s.Start()
	tb.Cleanup(s.Stop)
	return s
}

func newServer(tb testing.TB) *Server {
	tb.Helper()
	return &Server{t: tb, ca: newAuthority(tb), api: &api{
		store: newStore(), dropped: make(chan struct{}), review: func(runtime.Object) {}, now: time.Now,
	}}
}

// Start lets a stopped server serve again, at the same address and with the same objects.
func (s *Server) Start() {
	s.t.Helper()
	s.http = &httptest.Server{
		Listener:    s.listen(),
		EnableHTTP2: true,
		TLS: &tls.Config{
			Certificates: []tls.Certificate{s.ca.serving}, ClientAuth: tls.RequestClientCert, MinVersion: tls.VersionTLS12,
			SessionTicketsDisabled: true, // a pipe has no room for one while the client writes
		},
		Config: &http.Server{
			Handler:           http.HandlerFunc(s.serve),
			ErrorLog:          log.New(io.Discard, "", 0), // of clients that go away
			ReadHeaderTimeout: time.Minute,
		},
	}
	s.http.StartTLS()
}

func (s *Server) listen() net.Listener {
	s.t.Helper()
	if s.memory != nil {
		return s.memory.listen()
	}
	listener, err := (&net.ListenConfig{}).Listen(s.t.Context(), "tcp", s.address)
	require.NoError(s.t, err)
	return listener
}

// Stop ends all connections. Nothing listens then until Start.
func (s *Server) Stop() {
	if s.http == nil {
		return
	}
	closed := make(chan struct{})
	go func() { s.http.Close(); close(closed) }() // waits for clients, which come back until nothing listens
	for {
		s.http.CloseClientConnections()
		select {
		case <-closed:
			s.http = nil
			return
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// Config is how a client comes to the server.
func (s *Server) Config() *rest.Config {
	c := &rest.Config{Host: "https://" + s.address, BearerToken: "test", TLSClientConfig: rest.TLSClientConfig{CAData: s.ca.pem()}}
	if s.memory != nil {
		c.Dial = s.memory.dial
	}
	return c
}

// Kubeconfig writes Config into a file, and returns its path.
func (s *Server) Kubeconfig() string {
	s.t.Helper()
	c := clientcmdapi.NewConfig()
	c.Clusters["fake"] = &clientcmdapi.Cluster{Server: s.Config().Host, CertificateAuthorityData: s.ca.pem()}
	c.AuthInfos["test"] = &clientcmdapi.AuthInfo{Token: s.Config().BearerToken}
	c.Contexts["test"] = &clientcmdapi.Context{Cluster: "fake", AuthInfo: "test"}
	c.CurrentContext = "test"
	path := filepath.Join(s.t.TempDir(), "kubeconfig")
	require.NoError(s.t, clientcmd.WriteToFile(*c, path))
	return path
}

// Requests returns what was asked until now, in order.
func (s *Server) Requests() []Request {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.requests)
}

// AnswerReviews has answer fill in the status of each TokenReview and SubjectAccessReview. Before, nobody is
// authenticated and nothing is allowed.
func (s *Server) AnswerReviews(answer func(review runtime.Object)) {
	s.api.mu.Lock()
	defer s.api.mu.Unlock()
	s.api.review = answer
}

// SetClock has the server read another clock for the end of the tokens that it issues.
func (s *Server) SetClock(now func() time.Time) {
	s.api.mu.Lock()
	defer s.api.mu.Unlock()
	s.api.now = now
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	user, err := s.ca.user(r)
	s.mu.Lock()
	s.requests = append(s.requests, Request{Method: r.Method, Path: r.URL.Path, Query: r.URL.Query(), Time: time.Now(), User: user})
	s.mu.Unlock()
	if s.takeFault(r).hit(s.api, w, r) {
		return
	}
	if err != nil {
		writeError(w, apierrors.NewUnauthorized(err.Error()))
		return
	}
	s.api.answer(w, r)
}
