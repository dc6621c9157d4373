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

// Request is a received request, even one that a fault intercepted.
type Request struct {
	Method string
	Path   string
	Query  url.Values
	Time   time.Time
	// User is the common name of the client's certificate, or its bearer token.
	User string
}

// Server is an API server. Its methods are safe for concurrent use, except for Stop and Start.
type Server struct {
	t       testing.TB
	api     *api
	ca      *authority
	address string
	memory  *memoryNetwork   // nil if the server uses TCP
	http    *httptest.Server // nil while the server is stopped

	mu       sync.Mutex // guards the rest
	requests []Request
	faults   []*Fault
}

// New starts a server that stops when the test finishes.
func New(tb testing.TB) *Server {
	tb.Helper()
	s := newServer(tb)
	// A bound socket that never listens reserves the port, and refuses connections while the server is stopped.
	reservedSocket, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	require.NoError(tb, err)
	tb.Cleanup(func() { require.NoError(tb, syscall.Close(reservedSocket)) })
	require.NoError(tb, syscall.SetsockoptInt(reservedSocket, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1))
	require.NoError(tb, syscall.Bind(reservedSocket, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	name, err := syscall.Getsockname(reservedSocket)
	require.NoError(tb, err)
	s.address = net.JoinHostPort("127.0.0.1", strconv.Itoa(name.(*syscall.SockaddrInet4).Port)) //nolint:errcheck // the socket is IPv4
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

// Start restarts a stopped server, with the same address and objects.
func (s *Server) Start() {
	s.t.Helper()
	s.http = &httptest.Server{
		Listener:    s.listen(),
		EnableHTTP2: true,
		TLS: &tls.Config{
			Certificates: []tls.Certificate{s.ca.serving}, ClientAuth: tls.RequestClientCert, MinVersion: tls.VersionTLS12,
			SessionTicketsDisabled: true, // writing a ticket would deadlock on an unbuffered pipe
		},
		Config: &http.Server{
			Handler:           http.HandlerFunc(s.serve),
			ErrorLog:          log.New(io.Discard, "", 0), // client disconnects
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

// Stop closes the listener and all connections.
func (s *Server) Stop() {
	if s.http == nil {
		return
	}
	closed := make(chan struct{})
	go func() { s.http.Close(); close(closed) }() // blocks on clients, which reconnect until the listener closes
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

// Config returns a client configuration for the server.
func (s *Server) Config() *rest.Config {
	c := &rest.Config{Host: "https://" + s.address, BearerToken: "test", CAData: s.ca.pem()}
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

// Requests returns the requests received so far, in order.
func (s *Server) Requests() []Request {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.requests)
}

// SetReviewHandler sets the function that fills in the status of each TokenReview and SubjectAccessReview. By default, all
// are denied.
func (s *Server) SetReviewHandler(handler func(review runtime.Object)) {
	s.api.mu.Lock()
	defer s.api.mu.Unlock()
	s.api.review = handler
}

// SetClock sets the clock from which token expiration times are computed.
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
	if s.takeFault(r).apply(s.api, w, r) {
		return
	}
	if err != nil {
		writeError(w, apierrors.NewUnauthorized(err.Error()))
		return
	}
	s.api.handle(w, r)
}
