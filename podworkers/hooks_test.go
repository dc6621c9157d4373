package podworkers_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/podworkers"
)

type execer func(ctx context.Context, id string, command []string, timeout time.Duration, limit int) (string, int, error)

func (e execer) ExecSync(ctx context.Context, id string, command []string, timeout time.Duration, limit int) (output string, exitCode int, err error) {
	return e(ctx, id, command, timeout, limit)
}

func request(h corev1.LifecycleHandler) podworkers.HookRequest {
	return podworkers.HookRequest{
		Pod:         &corev1.Pod{},
		Container:   &corev1.Container{Name: "web", Env: []corev1.EnvVar{{Name: "A", Value: "b"}}, Ports: []corev1.ContainerPort{{Name: "http", ContainerPort: 1}}},
		ContainerID: "web-0", Handler: &h, Address: "127.0.0.1",
	}
}

// The command runs verbatim, and its output is not included in the error.
func TestHookExec(t *testing.T) {
	for name, c := range map[string]struct {
		code int
		err  error
		want string
	}{
		"success":             {},
		"non-zero exit":       {code: 7, want: `command "warm $(A)" exited with 7`},
		"cannot be run":       {err: pod.Errorf(pod.ClassUnknown, "", "no such file"), want: `cannot run "warm $(A)": no such file`},
		"runtime unavailable": {err: pod.Errorf(pod.ClassUnavailable, "", "gone"), want: `cannot run "warm $(A)": gone`},
	} {
		t.Run(name, func(t *testing.T) {
			r := podworkers.HookRunner{Execer: execer(func(_ context.Context, id string, command []string, timeout time.Duration, _ int) (string, int, error) {
				require.Equal(t, "web-0", id)
				require.Equal(t, []string{"warm", "$(A)"}, command)
				require.Greater(t, timeout, 24*time.Hour, "an exec hook has no timeout")
				return "a secret", c.code, c.err
			})}
			err := r.Run(t.Context(), request(corev1.LifecycleHandler{Exec: &corev1.ExecAction{Command: []string{"warm", "$(A)"}}}))
			if c.want == "" {
				require.NoError(t, err)
				return
			}
			require.EqualError(t, err, c.want)
			if c.err != nil {
				require.Equal(t, pod.ClassOf(c.err), pod.ClassOf(err))
			}
		})
	}
}

func get(t *testing.T, address string, change func(*corev1.HTTPGetAction)) corev1.LifecycleHandler {
	t.Helper()
	_, port, err := net.SplitHostPort(strings.TrimPrefix(strings.TrimPrefix(address, "http://"), "https://"))
	require.NoError(t, err)
	action := &corev1.HTTPGetAction{Path: "/hook", Port: intstr.Parse(port)}
	if change != nil {
		change(action)
	}
	return corev1.LifecycleHandler{HTTPGet: action}
}

// The request goes to the pod with the hook's headers. Any status is a success, and certificates are not verified.
func TestHookHTTP(t *testing.T) {
	var got *http.Request
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		got = r.Clone(context.Background())
		w.WriteHeader(http.StatusInternalServerError)
	})
	plain, secure := httptest.NewServer(handler), httptest.NewTLSServer(handler)
	defer plain.Close()
	defer secure.Close()
	r := podworkers.HookRunner{}
	require.NoError(t, r.Run(t.Context(), request(get(t, plain.URL, func(a *corev1.HTTPGetAction) {
		a.HTTPHeaders = []corev1.HTTPHeader{{Name: "X-Token", Value: "1"}}
	}))))
	require.Equal(t, "/hook", got.URL.Path)
	require.Equal(t, "1", got.Header.Get("X-Token"))
	require.Equal(t, "kube-lifecycle/1.37", got.UserAgent())
	require.NoError(t, r.Run(t.Context(), request(get(t, secure.URL, func(a *corev1.HTTPGetAction) { a.Scheme = corev1.URISchemeHTTPS }))))
	plain.Close()
	err := r.Run(t.Context(), request(get(t, plain.URL, nil)))
	require.ErrorContains(t, err, "connection refused")
	require.Equal(t, pod.ClassUnknown, pod.ClassOf(err))
}

// A redirect to another host is not followed, because that would leak the hook's headers and expose the node's network.
func TestHookRedirect(t *testing.T) {
	var requests []string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests = append(requests, r.Host+r.URL.Path)
		if to := r.URL.Query().Get("to"); to != "" {
			http.Redirect(w, r, to, http.StatusFound)
		}
	}))
	defer server.Close()
	at := strings.TrimPrefix(server.URL, "http://")
	_, port, err := net.SplitHostPort(at)
	require.NoError(t, err)
	for _, to := range []string{"http://localhost:" + port + "/elsewhere", "/here"} {
		r := podworkers.HookRunner{}
		require.NoError(t, r.Run(t.Context(), request(get(t, server.URL, func(a *corev1.HTTPGetAction) { a.Path = "/hook?to=" + to }))))
	}
	require.Equal(t, []string{at + "/hook", at + "/hook", at + "/here"}, requests)
}

// If the server does not support TLS, the request is resent over HTTP without credentials, and an event is recorded.
func TestHookFallback(t *testing.T) {
	var got *http.Request
	plain := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { got = r.Clone(context.Background()) }))
	defer plain.Close()
	recorded := ""
	r := podworkers.HookRunner{Event: func(_ *corev1.Pod, e podworkers.Event) { recorded = e.Message }}
	require.NoError(t, r.Run(t.Context(), request(get(t, plain.URL, func(a *corev1.HTTPGetAction) {
		a.Scheme = corev1.URISchemeHTTPS
		a.HTTPHeaders = []corev1.HTTPHeader{{Name: "Authorization", Value: "Basic x"}, {Name: "X-Token", Value: "1"}}
	}))))
	require.Equal(t, "1", got.Header.Get("X-Token"))
	require.NotContains(t, got.Header, "Authorization")
	require.Contains(t, recorded, "sent again over HTTP")
}

// Every kind of hook stops when its context is canceled.
func TestHookCancellation(t *testing.T) {
	hang := make(chan struct{})
	silent := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		select {
		case <-hang:
		case <-r.Context().Done():
		}
	}))
	defer silent.Close()
	defer close(hang)
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	r := podworkers.HookRunner{}
	require.Equal(t, pod.ClassCancelled, pod.ClassOf(r.Run(ctx, request(get(t, silent.URL, nil)))))
	require.Equal(t, pod.ClassCancelled, pod.ClassOf(r.Run(ctx, request(corev1.LifecycleHandler{Sleep: &corev1.SleepAction{Seconds: 3600}}))))
}

// A TCP hook succeeds once the connection opens.
func TestHookTCP(t *testing.T) {
	l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	_, port, err := net.SplitHostPort(l.Addr().String())
	require.NoError(t, err)
	r := podworkers.HookRunner{}
	h := corev1.LifecycleHandler{TCPSocket: &corev1.TCPSocketAction{Port: intstr.Parse(port)}}
	require.NoError(t, r.Run(t.Context(), request(h)))
	require.NoError(t, l.Close())
	require.ErrorContains(t, r.Run(t.Context(), request(h)), "connection refused")
	h.TCPSocket.Port = intstr.FromString("grpc")
	require.ErrorContains(t, r.Run(t.Context(), request(h)), `no port named "grpc"`)
}

func TestHookSleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		startedAt := time.Now()
		r := podworkers.HookRunner{}
		require.NoError(t, r.Run(t.Context(), request(corev1.LifecycleHandler{Sleep: &corev1.SleepAction{Seconds: 7}})))
		require.Equal(t, 7*time.Second, time.Since(startedAt))
		require.NoError(t, r.Run(t.Context(), request(corev1.LifecycleHandler{Sleep: &corev1.SleepAction{}})))
		require.ErrorContains(t, r.Run(t.Context(), request(corev1.LifecycleHandler{})), "it has no handler")
	})
}
