package e2e

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/portforward"
	"k8s.io/client-go/tools/remotecommand"
	"k8s.io/client-go/transport/spdy"
	"k8s.io/client-go/util/exec"

	"nodelet.dev/nodelet/internal/test/testenv"
)

// streamed is a pod to connect into.
const streamed = `
apiVersion: v1
kind: Pod
metadata: {name: streamed}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - name: main
    image: nodelet.local/busybox:1
    command: [sh, -c, "httpd -f -p 8080 -h /etc & trap 'exit 0' TERM; sleep 100000 & wait"]
  - name: talk
    image: nodelet.local/busybox:1
    stdin: true
    command: [sh, -c, "while read line; do echo heard $line; echo mumbled >&2; done; sleep 1000"]
  - name: screen
    image: nodelet.local/busybox:1
    stdin: true
    tty: true
    command: [sh, -c, "while read line; do echo heard $line; done; sleep 1000"]
  - name: ended
    image: nodelet.local/busybox:1
    command: [sh, -c, "sleep 1; exit 7"]
  restartPolicy: Never
`

// bridge makes the agent's socket a TCP address, as the clients want one.
func (n *node) bridge() string {
	n.t.Helper()
	l, err := (&net.ListenConfig{}).Listen(n.t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(n.t, err)
	n.t.Cleanup(func() { _ = l.Close() })
	socket := filepath.Join(n.dir, "run", "nodelet.sock")
	go func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				out, err := (&net.Dialer{}).DialContext(context.Background(), "unix", socket)
				if err != nil {
					_ = in.Close()
					return
				}
				go func() { _, _ = io.Copy(out, in); _ = out.Close() }()
				_, _ = io.Copy(in, out)
				_ = in.Close()
			}()
		}
	}()
	return l.Addr().String()
}

// executors are the ways to connect.
func executors(t *testing.T, address string, path string, query url.Values) map[string]remotecommand.Executor {
	t.Helper()
	at := &url.URL{Scheme: "http", Host: address, Path: path, RawQuery: query.Encode()}
	cfg := &rest.Config{Host: "http://" + address}
	overSPDY, err := remotecommand.NewSPDYExecutor(cfg, http.MethodPost, at)
	require.NoError(t, err)
	overWebSocket, err := remotecommand.NewWebSocketExecutorForProtocols(cfg, http.MethodGet, at.String(), "v4.channel.k8s.io")
	require.NoError(t, err)
	newest, err := remotecommand.NewWebSocketExecutor(cfg, http.MethodGet, at.String())
	require.NoError(t, err)
	kubectl, err := remotecommand.NewFallbackExecutor(newest, overSPDY, func(error) bool { return true })
	require.NoError(t, err)
	return map[string]remotecommand.Executor{"SPDY": overSPDY, "WebSocket": overWebSocket, "as kubectl": kubectl}
}

func words(set string, command ...string) url.Values {
	q := url.Values{"command": command}
	for name := range strings.FieldsSeq(set) {
		q.Set(name, "1")
	}
	return q
}

// TestRealStreams: with the clients that kubectl is made of.
func TestRealStreams(t *testing.T) {
	flavors(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		n.start()
		n.apply("streamed", streamed)
		n.await("streamed", "three run and one has ended", func(p *corev1.Pod) bool {
			running := 0
			for _, s := range p.Status.ContainerStatuses {
				if s.State.Running != nil {
					running++
				}
			}
			return running == 3 && p.Status.ContainerStatuses[0].State.Terminated != nil
		})
		uid := string(n.pods()["streamed"].UID)
		address := n.bridge()
		t.Run("exec", func(t *testing.T) { streamExec(t, address) })
		t.Run("terminal", func(t *testing.T) { streamTerminal(t, address) })
		t.Run("attach", func(t *testing.T) { streamAttach(t, address, uid) })
		t.Run("disconnect", func(t *testing.T) { streamDisconnect(t, n, address) })
		t.Run("port-forward", func(t *testing.T) { streamPorts(t, address, uid) })
		t.Run("refused", func(t *testing.T) { streamRefused(t, address) })
	})
}

// streamExec: input, both outputs and the exit code. The old WebSocket protocol
// cannot say that the input has ended, so the command does not wait for that.
func streamExec(t *testing.T, address string) {
	t.Helper()
	text := strings.Repeat("0123456789abcdef", 20_000)
	query := words("input output error", "sh", "-c", fmt.Sprintf("head -c %d; echo oops >&2; exit 5", len(text)))
	for name, e := range executors(t, address, "/exec/default/streamed/main", query) {
		t.Run(name, func(t *testing.T) {
			var stdout, stderr bytes.Buffer
			err := e.StreamWithContext(t.Context(), remotecommand.StreamOptions{Stdin: strings.NewReader(text), Stdout: &stdout, Stderr: &stderr})
			var exit exec.CodeExitError
			require.ErrorAs(t, err, &exit)
			require.Equal(t, 5, exit.Code)
			require.Equal(t, len(text), stdout.Len())
			require.Equal(t, text, stdout.String())
			require.Equal(t, "oops\n", stderr.String())
		})
	}
}

// sizes tells the size of a terminal once, and then waits.
type sizes struct {
	ctx  context.Context //nolint:containedctx // of the test
	told bool
}

func (s *sizes) Next() *remotecommand.TerminalSize {
	if s.told {
		<-s.ctx.Done()
		return nil
	}
	s.told = true
	return &remotecommand.TerminalSize{Width: 100, Height: 40}
}

func streamTerminal(t *testing.T, address string) {
	t.Helper()
	query := words("input output tty", "sh", "-c", `until [ "$(stty size 2>/dev/null)" = "40 100" ]; do sleep 0.1; done; stty size`)
	for name, e := range executors(t, address, "/exec/default/streamed/main", query) {
		t.Run(name, func(t *testing.T) {
			var stdout bytes.Buffer
			require.NoError(t, e.StreamWithContext(t.Context(), remotecommand.StreamOptions{
				Stdin: never{t.Context()}, Stdout: &stdout, Tty: true, TerminalSizeQueue: &sizes{ctx: t.Context()},
			}))
			require.Equal(t, "40 100\r\n", stdout.String(), "a terminal has its own line ends")
		})
	}
}

// never is an input that says nothing.
type never struct{ ctx context.Context } //nolint:containedctx // of the test

func (n never) Read([]byte) (int, error) {
	<-n.ctx.Done()
	return 0, io.EOF
}

// streamAttach: also by UID, and with the terminal that the container has.
func streamAttach(t *testing.T, address, uid string) {
	t.Helper()
	for path, want := range map[string][]string{
		"/attach/default/streamed/talk":               {"heard hello\n", "mumbled\n"},
		"/attach/default/streamed/" + uid + "/screen": {"heard hello\r\n", ""},
	} {
		for name, e := range executors(t, address, path, words("input output error")) {
			t.Run(name+path[len("/attach/default/streamed"):], func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				in, say := io.Pipe()
				defer func() { require.NoError(t, say.Close()) }()
				var stdout, stderr heard
				ended := make(chan error, 1)
				o := remotecommand.StreamOptions{Stdin: in, Stdout: &stdout, Stderr: &stderr}
				if want[1] == "" {
					o.Stderr, o.Tty = nil, true
				}
				go func() { ended <- e.StreamWithContext(ctx, o) }()
				_, err := io.WriteString(say, "hello\n")
				require.NoError(t, err)
				require.Eventually(t, func() bool {
					return strings.Contains(stdout.String(), want[0]) && strings.Contains(stderr.String(), want[1])
				}, patience, 20*time.Millisecond)
				cancel()
				require.ErrorIs(t, <-ended, context.Canceled)
			})
		}
	}
}

// heard is written to by one goroutine and read by another.
type heard struct {
	mu sync.Mutex // guards b
	b  strings.Builder
}

func (h *heard) Write(p []byte) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.b.Write(p)
}

func (h *heard) String() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.b.String()
}

// connections returns how many TCP connections the agent has: those to the
// runtime's stream server.
func (n *node) connections() int {
	n.t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	table, err := os.ReadFile("/proc/net/tcp")
	require.NoError(n.t, err)
	files, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", n.process.Process.Pid))
	require.NoError(n.t, err)
	count := 0
	for _, file := range files {
		target, _ := os.Readlink(file) // it may be closed by now
		inode, is := strings.CutPrefix(target, "socket:[")
		if is && strings.Contains(string(table), " "+strings.TrimSuffix(inode, "]")+" ") {
			count++
		}
	}
	return count
}

// streamDisconnect: clients that go away leave no connection behind in the agent.
func streamDisconnect(t *testing.T, n *node, address string) {
	t.Helper()
	for name, e := range executors(t, address, "/exec/default/streamed/main", words("output", "sh", "-c", "echo here; sleep 5")) {
		ctx, cancel := context.WithCancel(t.Context())
		var stdout heard
		ended := make(chan error, 1)
		go func() { ended <- e.StreamWithContext(ctx, remotecommand.StreamOptions{Stdout: &stdout}) }()
		require.Eventually(t, func() bool { return stdout.String() == "here\n" }, patience, 20*time.Millisecond, name)
		require.Positive(t, n.connections())
		cancel()
		require.ErrorIs(t, <-ended, context.Canceled)
	}
	require.Eventually(t, func() bool { return n.connections() == 0 }, patience, 100*time.Millisecond)
}

func streamPorts(t *testing.T, address, uid string) {
	t.Helper()
	transport, upgrader, err := spdy.RoundTripperFor(&rest.Config{Host: "http://" + address})
	require.NoError(t, err)
	for _, path := range []string{"/portForward/default/streamed", "/portForward/default/streamed/" + uid} {
		dialer := spdy.NewDialer(upgrader, &http.Client{Transport: transport}, http.MethodPost, &url.URL{Scheme: "http", Host: address, Path: path})
		stop, ready := make(chan struct{}), make(chan struct{})
		f, err := portforward.NewOnAddresses(dialer, []string{"127.0.0.1"}, []string{"0:8080"}, stop, ready, io.Discard, os.Stderr)
		require.NoError(t, err)
		ended := make(chan error, 1)
		go func() { ended <- f.ForwardPorts() }()
		select {
		case <-ready:
		case err := <-ended:
			require.NoError(t, err)
		}
		ports, err := f.GetPorts()
		require.NoError(t, err)
		for range 5 {
			require.Contains(t, fetch(t, fmt.Sprintf("http://127.0.0.1:%d/hostname", ports[0].Local)), "streamed")
		}
		close(stop)
		require.NoError(t, <-ended)
	}
}

func fetch(t *testing.T, address string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, address, http.NoBody)
	require.NoError(t, err)
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Do(req)
	require.NoError(t, err)
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.NoError(t, resp.Body.Close())
	return fmt.Sprintf("%d %s", resp.StatusCode, text)
}

func streamRefused(t *testing.T, address string) {
	t.Helper()
	const ask = "?command=true&output=1"
	for path, want := range map[string]string{
		"/exec/default/nope/main" + ask:                        `404 pod "nope" does not exist in namespace "default"`,
		"/exec/default/streamed/0000/main" + ask:               `404 pod "streamed" does not exist in namespace "default"`,
		"/exec/default/streamed/nope" + ask:                    `404 container "nope" not found in pod "streamed"`,
		"/exec/default/streamed/ended" + ask:                   `400 container "ended" in pod "streamed" is not running`,
		"/attach/default/streamed/ended?output=1":              `400 container "ended" in pod "streamed" is not running`,
		"/exec/default/streamed/main?output=1":                 "400 cannot exec: no command is given",
		"/exec/default/streamed/main?command=true":             "400 cannot exec: one of input, output and error is needed at least",
		"/attach/default/streamed/main":                        "400 cannot attach: one of input, output and error is needed at least",
		"/exec/default/streamed/main" + ask + "&tty=1&error=1": "400 cannot exec: tty and error exclude each other",
		"/portForward/default/streamed?port=0":                 `400 cannot forward ports: "0" is not a port`,
		"/portForward/default/nope":                            `404 pod "nope" does not exist in namespace "default"`,
		"/exec/default/streamed/main" + ask:                    "400 Upgrade request required",
	} {
		require.Contains(t, fetch(t, "http://"+address+path), want, path)
	}
}
