package source

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/pod"
)

// fakeHandler is an HTTP handler whose response a test can change.
type fakeHandler struct {
	mu     sync.Mutex
	status int
	body   string
	header http.Header
}

func (p *fakeHandler) set(status int, body string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.status, p.body = status, body
}

func (p *fakeHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	status, body := p.status, p.body
	p.header = r.Header.Clone()
	p.mu.Unlock()
	w.WriteHeader(status)
	_, _ = io.WriteString(w, body)
}

// TestHTTP checks that a failed or invalid response is never treated as an empty pod list (INV-6).
func TestHTTP(t *testing.T) {
	p := &fakeHandler{status: http.StatusServiceUnavailable}
	server := httptest.NewServer(p)
	defer server.Close()
	h := &HTTP{URL: server.URL, Period: 10 * time.Millisecond, Header: http.Header{"x-token": {"secret"}}}
	out := start(t, h)
	requireNoUpdate(t, out, 200*time.Millisecond, anyUpdate)
	require.Contains(t, h.Problems()[0].Message, "503")
	p.set(http.StatusOK, "<html>please log in</html>")
	requireNoUpdate(t, out, 200*time.Millisecond, anyUpdate)
	p.set(http.StatusOK, pods("a=1 b=typo"))
	require.Eventually(t, func() bool { return strings.Contains(messages(h.Problems()), "imaeg") }, testTimeout, time.Millisecond)
	require.Contains(t, h.Problems()[0].Message, "nothing in this manifest is applied")
	requireNoUpdate(t, out, 50*time.Millisecond, anyUpdate)

	p.set(http.StatusOK, manifest("a", "one"))
	s := waitForUpdate(t, out, "a=one")
	require.Equal(t, "http", pod.Source(s.Pods[0]))
	require.Equal(t, server.URL, pod.Origin(s.Pods[0]))
	p.mu.Lock()
	require.Equal(t, "secret", p.header.Get("X-Token"))
	p.mu.Unlock()

	p.set(http.StatusOK, `{"apiVersion":"v1","kind":"PodList","items":[{"metadata":{"name":"b"},"spec":{"containers":[{"name":"x","image":"y"}]}}]}`)
	waitForUpdate(t, out, "b=y")
	p.set(http.StatusOK, "{broken")
	waitForUpdate(t, out, "b=y !Syntax(kept)")
	p.set(http.StatusNotFound, "")
	waitForUpdate(t, out, "b=y !Unreachable(kept) !Syntax(kept)")
	p.set(http.StatusOK, "")
	waitForUpdate(t, out, "b=y !Empty(kept)")
	p.set(http.StatusOK, `{"apiVersion":"v1","kind":"PodList","items":[]}`)
	waitForUpdate(t, out, "")
	server.Close()
	waitForUpdate(t, out, "!Unreachable(kept)")
}

// A password in the URL is never shown.
func TestHTTPRedacted(t *testing.T) {
	h := &HTTP{URL: "http://user:hunter2@127.0.0.1:1/", Period: 10 * time.Millisecond}
	start(t, h)
	require.Eventually(t, func() bool { return len(h.Problems()) > 0 }, testTimeout, time.Millisecond)
	require.NotContains(t, h.Problems()[0].Message, "hunter2")
}

// TestHTTPRedirect checks that redirects neither leak headers to another host nor drop TLS.
func TestHTTPRedirect(t *testing.T) {
	elsewhere := &fakeHandler{status: http.StatusOK, body: manifest("a", "one")}
	plain := httptest.NewServer(elsewhere)
	defer plain.Close()
	other := strings.Replace(plain.URL, "127.0.0.1", "localhost", 1)
	redirecting := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, other, http.StatusFound) })
	first, secure := httptest.NewServer(redirecting), httptest.NewTLSServer(redirecting)
	defer first.Close()
	defer secure.Close()

	waitForUpdate(t, start(t, &HTTP{URL: first.URL, Period: time.Hour, Header: http.Header{"x-token": {"secret"}}}), "a=one")
	elsewhere.mu.Lock()
	require.Empty(t, elsewhere.header.Get("X-Token"))
	elsewhere.mu.Unlock()

	f := fetcher{url: secure.URL, origin: secure.URL, client: secure.Client()}
	f.client.CheckRedirect = f.redirect
	_, err := f.fetch(t.Context())
	require.EqualError(t, err, "cannot fetch "+secure.URL+": it redirects to "+other+", which does not use TLS")
}
