package server_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/server"
	"nodelet.dev/nodelet/internal/test/needs"
)

// fakeAgent is a fake server.Agent that records its requests.
type fakeAgent struct {
	server.Storage // covered by the CLI tests
	server.Workloads
	server.Credentials

	live   error
	checks []server.Check
	debug  server.Debug

	logRequest     agentapi.LogRequest
	log            agentapi.LogStream
	err            error
	historyRequest agentapi.LogHistoryRequest
	streamRequest  agentapi.StreamRequest
	runtime        *url.URL

	restarted []string
	calls     []string
}

func (*fakeAgent) Inspection() server.Inspection { return nil } // covered by the CLI tests

func (*fakeAgent) RestartState(types.NamespacedName) (agentapi.RestartState, error) {
	return agentapi.RestartState{}, nil
}

func (a *fakeAgent) RestartWorkload(_ context.Context, kind, namespace, name string) (token string, err error) {
	if kind != "Deployment" {
		return "", agentapi.NewStatusError(http.StatusConflict, "%s %s/%s cannot be restarted", kind, namespace, name)
	}
	return "abc", nil
}

func (a *fakeAgent) Restart(_ context.Context, namespace, name string, containers []string) (token string, err error) {
	if name == "nope" {
		return "", agentapi.NewStatusError(http.StatusNotFound, "no such pod")
	}
	a.restarted = append([]string{namespace, name}, containers...)
	return "t1", nil
}

func (a *fakeAgent) StopPod(_ context.Context, namespace, name string, graceSeconds *int64) error {
	a.calls = append(a.calls, "stop "+namespace+"/"+name)
	if graceSeconds != nil {
		a.calls[len(a.calls)-1] += fmt.Sprintf(" in %ds", *graceSeconds)
	}
	return nil
}

func (a *fakeAgent) StartPod(_ context.Context, namespace, name string) error {
	if name == "nope" {
		return agentapi.NewStatusError(http.StatusConflict, "it is not stopped")
	}
	a.calls = append(a.calls, "start "+namespace+"/"+name)
	return nil
}

func (a *fakeAgent) Drain(context.Context) error {
	a.calls = append(a.calls, "drain")
	return nil
}

func (a *fakeAgent) Undrain(context.Context) error {
	a.calls = append(a.calls, "undrain")
	return nil
}

func (*fakeAgent) Drained(context.Context) (agentapi.DrainState, error) {
	return agentapi.DrainState{Drained: true, RemainingPods: []string{"shop/web"}}, nil
}

func (a *fakeAgent) Debug() server.Debug { return a.debug }

func (*fakeAgent) Metrics() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "a_metric 1\n") })
}

func (*fakeAgent) ProbeMetrics() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "a_probe 1\n") })
}

func (a *fakeAgent) Live() error                           { return a.live }
func (a *fakeAgent) Checks(context.Context) []server.Check { return a.checks }

func (*fakeAgent) Services() agentapi.ServiceList { return agentapi.ServiceList{} }

func (*fakeAgent) SidecarSets() []agentapi.SidecarSetState {
	return []agentapi.SidecarSetState{{Name: "mesh", Status: kruise.Status{MatchedPods: 2}}}
}

func (*fakeAgent) Pods(context.Context) *corev1.PodList {
	return &corev1.PodList{
		APIVersion: "v1", Kind: "PodList",
		Items: []corev1.Pod{{Name: "web", Status: corev1.PodStatus{Phase: corev1.PodRunning}}},
	}
}

func (*fakeAgent) EventsSince(revision uint64) (changed []corev1.Event, newest uint64, next <-chan struct{}) {
	return []corev1.Event{{Reason: "Started", Count: 2}}, 7, nil
}

func (*fakeAgent) Status(context.Context) agentapi.Status {
	return agentapi.Status{Version: "v1", Node: "edge", Sources: []agentapi.SourceState{{Name: "file", Synced: true, Pods: 3}}}
}

func (a *fakeAgent) Logs(q agentapi.LogRequest) (agentapi.LogStream, error) {
	a.logRequest = q
	return a.log, a.err
}

func (a *fakeAgent) LogHistory(q agentapi.LogHistoryRequest) (agentapi.LogStream, error) {
	a.historyRequest = q
	return a.log, a.err
}

func (a *fakeAgent) Stream(_ context.Context, q agentapi.StreamRequest) (server.StreamTarget, error) {
	a.streamRequest = q
	return server.StreamTarget{URL: a.runtime}, a.err
}

func get(t *testing.T, a server.Agent, path string) (code int, kind, body string) {
	t.Helper()
	w := httptest.NewRecorder()
	server.Handler(a).ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, http.NoBody))
	return w.Code, w.Header().Get("Content-Type"), w.Body.String()
}

func TestHealth(t *testing.T) {
	for _, path := range []string{"/healthz", "/livez"} {
		code, _, body := get(t, &fakeAgent{}, path)
		require.Equal(t, http.StatusOK, code)
		require.Equal(t, "ok", body)
		code, _, body = get(t, &fakeAgent{live: errors.New("the sync loop has been blocked for 6m0s")}, path)
		require.Equal(t, http.StatusInternalServerError, code)
		require.Equal(t, "the sync loop has been blocked for 6m0s\n", body)
	}
}

// The output matches that of Kubernetes components, so that existing scripts can parse it.
func TestReadyz(t *testing.T) {
	healthy := []server.Check{{Name: "ping"}, {Name: "runtime"}}
	unhealthy := []server.Check{{Name: "ping"}, {Name: "runtime", Err: errors.New("connection refused")}, {Name: "pleg", Err: errors.New("not yet")}}
	for _, c := range []struct {
		name   string
		checks []server.Check
		query  string
		code   int
		body   string
	}{
		{"healthy", healthy, "", 200, "ok"},
		{"healthy, verbose", healthy, "?verbose", 200, "[+]ping ok\n[+]runtime ok\nreadyz check passed\n"},
		{"failing checks", unhealthy, "", 503, "[+]ping ok\n[-]runtime failed: connection refused\n[-]pleg failed: not yet\nreadyz check failed\n"},
		{"verbose failure", unhealthy, "?verbose", 503, "[+]ping ok\n[-]runtime failed: connection refused\n[-]pleg failed: not yet\nreadyz check failed\n"},
		{"one check excluded", unhealthy, "?exclude=runtime", 503, "[+]ping ok\n[+]runtime excluded: ok\n[-]pleg failed: not yet\nreadyz check failed\n"},
		{"all failing checks excluded", unhealthy, "?exclude=runtime&exclude=pleg", 200, "ok"},
		{"all failing checks excluded, verbose", unhealthy, "?verbose=true&exclude=runtime&exclude=pleg", 200, "[+]ping ok\n[+]runtime excluded: ok\n[+]pleg excluded: ok\nreadyz check passed\n"},
		{"unknown check excluded", healthy, "?exclude=nothing&verbose", 200, "[+]ping ok\n[+]runtime ok\nreadyz check passed\n"},
	} {
		t.Run(c.name, func(t *testing.T) {
			code, kind, body := get(t, &fakeAgent{checks: c.checks}, "/readyz"+c.query)
			require.Equal(t, c.code, code)
			require.Equal(t, "text/plain; charset=utf-8", kind)
			require.Equal(t, c.body, body)
		})
	}
}

func TestObjects(t *testing.T) {
	var pods corev1.PodList
	code, kind, body := get(t, &fakeAgent{}, "/pods")
	require.Equal(t, http.StatusOK, code)
	require.Equal(t, "application/json", kind)
	require.NoError(t, json.Unmarshal([]byte(body), &pods))
	require.Equal(t, "PodList", pods.Kind)
	require.Equal(t, corev1.PodRunning, pods.Items[0].Status.Phase)

	var events corev1.EventList
	_, _, body = get(t, &fakeAgent{}, "/events")
	require.NoError(t, json.Unmarshal([]byte(body), &events))
	require.Equal(t, "EventList", events.Kind)
	require.EqualValues(t, 2, events.Items[0].Count)

	var st agentapi.Status
	_, _, body = get(t, &fakeAgent{}, "/status")
	require.NoError(t, json.Unmarshal([]byte(body), &st))
	require.Equal(t, 3, st.Sources[0].Pods)
}

// Query endpoints reject methods that write.
func TestQueriesRejectWrites(t *testing.T) {
	for _, path := range []string{"/pods", "/healthz", "/readyz", "/status", "/events"} {
		w := httptest.NewRecorder()
		server.Handler(&fakeAgent{}).ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodPost, path, http.NoBody))
		require.Equal(t, http.StatusMethodNotAllowed, w.Code, path)
	}
	code, _, _ := get(t, &fakeAgent{}, "/metrics/unknown")
	require.Equal(t, http.StatusNotFound, code)
}

// shortTempDir returns a directory whose path is short enough for a socket.
func shortTempDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "nl") //nolint:usetesting // t.TempDir is too long for a unix socket
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	return dir
}

// Listen creates the directory, replaces a stale socket, and denies access to other users.
func TestListen(t *testing.T) {
	path := filepath.Join(shortTempDir(t), "run", "deep", "a.sock")
	first, err := server.Listen(path, "nobody-has-this")
	require.NoError(t, err)
	info, err := os.Stat(path)
	require.NoError(t, err)
	require.Equal(t, fs.FileMode(0o660), info.Mode().Perm())
	require.EqualValues(t, os.Getegid(), info.Sys().(*syscall.Stat_t).Gid, "there is no such group")
	first.(*net.UnixListener).SetUnlinkOnClose(false)
	require.NoError(t, first.Close())
	second, err := server.Listen(path, "nobody-has-this")
	require.NoError(t, err)
	require.NoError(t, second.Close())

	_, err = server.Listen(filepath.Join(shortTempDir(t), strings.Repeat("long", 40), "a.sock"), "nobody-has-this")
	require.ErrorContains(t, err, "cannot listen on ")

	file := filepath.Join(shortTempDir(t), "file")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	_, err = server.Listen(filepath.Join(file, "a.sock"), "nobody-has-this")
	require.ErrorContains(t, err, "cannot create the run directory: ")
}

// Members of the group may use the socket.
func TestSocketGroup(t *testing.T) {
	needs.Root(t)
	path := filepath.Join(shortTempDir(t), "a.sock")
	l, err := server.Listen(path, "daemon")
	require.NoError(t, err)
	info, err := os.Stat(path)
	require.NoError(t, err)
	group, err := user.LookupGroup("daemon")
	require.NoError(t, err)
	require.Equal(t, group.Gid, strconv.Itoa(int(info.Sys().(*syscall.Stat_t).Gid)))
	require.NoError(t, l.Close())
}

// Serve returns when its context is canceled, without waiting for idle clients.
func TestServe(t *testing.T) {
	path := filepath.Join(shortTempDir(t), "a.sock")
	l, err := server.Listen(path, "nobody-has-this")
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(ctx, l, server.Handler(&fakeAgent{})) }()
	client := &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", path)
	}}}
	resp, err := client.Get("http://agent/healthz")
	require.NoError(t, err)
	body, err := io.ReadAll(resp.Body)
	require.NoError(t, errors.Join(err, resp.Body.Close()))
	require.Equal(t, "ok", string(body))
	idle, err := new(net.Dialer).DialContext(ctx, "unix", path)
	require.NoError(t, err)
	cancel()
	select {
	case err := <-ended:
		require.NoError(t, err)
	case <-time.After(time.Minute):
		require.Fail(t, "Serve did not return")
	}
	require.NoError(t, idle.Close())
	require.NoFileExists(t, path)
}

// Serve returns the error of a failing listener.
func TestServeFails(t *testing.T) {
	l, err := server.Listen(filepath.Join(shortTempDir(t), "a.sock"), "nobody-has-this")
	require.NoError(t, err)
	require.NoError(t, l.Close())
	require.ErrorContains(t, server.Serve(t.Context(), l, server.Handler(&fakeAgent{})), "cannot serve on ")
}
