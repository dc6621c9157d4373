package source

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestRescan checks that Rescan triggers a scan and changes the period.
func TestRescan(t *testing.T) {
	dir := t.TempDir()
	f := &File{Path: dir, ScanPeriod: time.Hour, newWatcher: func() (watcher, error) { return stubWatcher{}, nil }}
	out := start(t, f)
	require.Equal(t, "", summary(<-out))
	write(t, filepath.Join(dir, "a.yaml"), manifest("a", "one"))
	requireNoUpdate(t, out, 200*time.Millisecond, anyUpdate)
	f.Rescan(time.Hour)
	waitForUpdate(t, out, "a=one")
	f.Rescan(10 * time.Millisecond)
	write(t, filepath.Join(dir, "b.yaml"), manifest("b", "two"))
	waitForUpdate(t, out, "a=one b=two")
}

// TestFetch checks that Fetch triggers a request and changes the headers and the period.
func TestFetch(t *testing.T) {
	p := &fakeHandler{status: http.StatusOK, body: manifest("a", "one")}
	server := httptest.NewServer(p)
	defer server.Close()
	h := &HTTP{URL: server.URL, Period: time.Hour, Header: http.Header{"X-Token": {"old"}}}
	out := start(t, h)
	waitForUpdate(t, out, "a=one")
	p.set(http.StatusOK, manifest("a", "two"))
	requireNoUpdate(t, out, 200*time.Millisecond, anyUpdate)
	h.Fetch(http.Header{"X-Token": {"new"}}, time.Hour)
	waitForUpdate(t, out, "a=two")
	p.mu.Lock()
	require.Equal(t, "new", p.header.Get("X-Token"))
	p.mu.Unlock()
	p.set(http.StatusOK, manifest("a", "three"))
	h.Fetch(nil, 10*time.Millisecond)
	waitForUpdate(t, out, "a=three")
	p.set(http.StatusOK, manifest("a", "four"))
	waitForUpdate(t, out, "a=four")
}

// TestLatestValue checks that only the last value is received, once.
func TestLatestValue(t *testing.T) {
	var l latestValue[int]
	l.put(2)
	l.put(3)
	require.Equal(t, 3, <-l.channel())
	require.Empty(t, l.channel())
}
