package testenv

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/stretchr/testify/require"
)

// DebianRegistry is Debian's docker-registry behind a proxy that throttles, cuts and fails.
type DebianRegistry struct {
	// Sent counts the bytes of all responses, and Requests the requests.
	Sent, Requests atomic.Int64
	// BytesPerSecond, if set, throttles each response.
	BytesPerSecond atomic.Int64
	// CutEvery, if set, breaks the link for a second whenever that many bytes have been sent.
	CutEvery atomic.Int64
	// StallAt, if positive, is the value of Sent from which responses hang.
	StallAt atomic.Int64

	tb        testing.TB
	direct    *httputil.ReverseProxy
	address   string
	fault     atomic.Pointer[http.HandlerFunc]
	downUntil atomic.Int64 // in Unix milliseconds
}

// StartDebianRegistry starts a registry until the test ends. It listens on a socket, and the proxy on a free port of 127.0.0.1.
func StartDebianRegistry(tb testing.TB) *DebianRegistry {
	tb.Helper()
	root, err := repoRoot()
	require.NoError(tb, err)
	dir, err := os.MkdirTemp("/tmp", "reg") //nolint:usetesting // tb.TempDir is too long for a unix socket
	require.NoError(tb, err)
	socket, config := filepath.Join(dir, "socket"), filepath.Join(dir, "config.yml")
	require.NoError(tb, os.WriteFile(config, fmt.Appendf(nil,
		"{version: 0.1, storage: {filesystem: {rootdirectory: %s}}, http: {net: unix, addr: %s, relativeurls: true}}", dir, socket), 0o600))
	cmd := exec.CommandContext(tb.Context(), filepath.Join(root, "bin/docker-registry/usr/bin/docker-registry"), "serve", config)
	require.NoError(tb, cmd.Start(), "run make deps")
	tb.Cleanup(func() {
		_ = cmd.Wait() // the end of the test has killed it
		require.NoError(tb, os.RemoveAll(dir))
	})
	require.True(tb, Poll(time.Minute, 20*time.Millisecond, func() bool { _, err := os.Stat(socket); return err == nil }))

	r := &DebianRegistry{tb: tb, direct: &httputil.ReverseProxy{
		Rewrite:  func(p *httputil.ProxyRequest) { p.Out.URL.Scheme, p.Out.URL.Host = "http", "registry" },
		ErrorLog: log.New(io.Discard, "", 0),
		Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", socket)
		}},
	}}
	server := httptest.NewServer(r)
	tb.Cleanup(func() { server.CloseClientConnections(); server.Close() })
	r.address = server.Listener.Addr().String()
	return r
}

// Address returns the host and port that prefix the registry's image names.
func (r *DebianRegistry) Address() string { return r.address }

// Push stores an image under a name such as "busybox:2", past the faults and the counters, and returns the full name.
func (r *DebianRegistry) Push(ref string, image v1.Image) string {
	r.tb.Helper()
	tag, err := name.NewTag(r.address+"/"+ref, name.Insecure)
	require.NoError(r.tb, err)
	require.NoError(r.tb, remote.Write(tag, image, remote.WithContext(r.tb.Context()), remote.WithTransport(handlerTransport{r.direct})))
	return tag.String()
}

// Fail lets a handler answer all requests, or none if it is nil.
func (r *DebianRegistry) Fail(fault http.HandlerFunc) { r.fault.Store(&fault) }

// ServeHTTP is the proxy.
func (r *DebianRegistry) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	r.Requests.Add(1)
	switch fault := r.fault.Load(); {
	case time.Now().UnixMilli() < r.downUntil.Load():
		panic(http.ErrAbortHandler)
	case fault != nil && *fault != nil:
		(*fault)(w, req)
	default:
		r.direct.ServeHTTP(badLink{w, r, req.Context().Done()}, req)
	}
}

type badLink struct {
	http.ResponseWriter

	r         *DebianRegistry
	abandoned <-chan struct{}
}

// Write implements [io.Writer].
func (l badLink) Write(body []byte) (int, error) {
	if limit := l.r.StallAt.Load(); limit > 0 && l.r.Sent.Load() >= limit {
		<-l.abandoned
		return 0, io.ErrClosedPipe
	}
	size := int64(len(body))
	if speed := l.r.BytesPerSecond.Load(); speed > 0 {
		time.Sleep(time.Duration(size) * time.Second / time.Duration(speed))
	}
	if sent, every := l.r.Sent.Add(size), l.r.CutEvery.Load(); every > 0 && sent/every != (sent-size)/every {
		l.r.downUntil.Store(time.Now().Add(time.Second).UnixMilli())
		return 0, io.ErrClosedPipe
	}
	return l.ResponseWriter.Write(body)
}
