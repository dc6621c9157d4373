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

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// streamPod is the target of exec, attach and port-forward.
const streamPod = `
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

// tcpProxy proxies a TCP address to the agent's socket, because the streaming clients need TCP.
func (n *node) tcpProxy() string {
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

// executors returns an executor for each streaming protocol.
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

func streamQuery(set string, command ...string) url.Values {
	q := url.Values{"command": command}
	for name := range strings.FieldsSeq(set) {
		q.Set(name, "1")
	}
	return q
}

// TestRealStreams runs client-go's streaming clients against real containers.
func TestRealStreams(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		n.start()
		n.apply("streamed", streamPod)
		n.await("streamed", "three containers run and one has exited", func(p *corev1.Pod) bool {
			running := 0
			for _, s := range p.Status.ContainerStatuses {
				if s.State.Running != nil {
					running++
				}
			}
			return running == 3 && p.Status.ContainerStatuses[0].State.Terminated != nil
		})
		uid := string(n.pods()["streamed"].UID)
		address := n.tcpProxy()
		t.Run("exec", func(t *testing.T) { streamExec(t, address) })
		t.Run("terminal", func(t *testing.T) { streamTerminal(t, address) })
		t.Run("attach", func(t *testing.T) { streamAttach(t, address, uid) })
		t.Run("disconnect", func(t *testing.T) { streamDisconnect(t, n, address) })
		t.Run("port-forward", func(t *testing.T) { streamPorts(t, address, uid) })
		t.Run("refused", func(t *testing.T) { streamRefused(t, address) })
	})
}

// streamExec checks stdin, stdout, stderr and the exit code. WebSocket protocol v4 cannot close stdin, so the command
// does not wait for EOF.
func streamExec(t *testing.T, address string) {
	t.Helper()
	text := strings.Repeat("0123456789abcdef", 20_000)
	query := streamQuery("input output error", "sh", "-c", fmt.Sprintf("head -c %d; echo oops >&2; exit 5", len(text)))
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

// fixedSizeQueue returns one terminal size, and then blocks.
type fixedSizeQueue struct {
	ctx  context.Context //nolint:containedctx // Next takes no context
	sent bool
}

func (s *fixedSizeQueue) Next() *remotecommand.TerminalSize {
	if s.sent {
		<-s.ctx.Done()
		return nil
	}
	s.sent = true
	return &remotecommand.TerminalSize{Width: 100, Height: 40}
}

func streamTerminal(t *testing.T, address string) {
	t.Helper()
	query := streamQuery("input output tty", "sh", "-c", `until [ "$(stty size 2>/dev/null)" = "40 100" ]; do sleep 0.1; done; stty size`)
	for name, e := range executors(t, address, "/exec/default/streamed/main", query) {
		t.Run(name, func(t *testing.T) {
			var stdout bytes.Buffer
			require.NoError(t, e.StreamWithContext(t.Context(), remotecommand.StreamOptions{
				Stdin: blockingReader{t.Context()}, Stdout: &stdout, Tty: true, TerminalSizeQueue: &fixedSizeQueue{ctx: t.Context()},
			}))
			require.Equal(t, "40 100\r\n", stdout.String(), "a terminal translates LF to CRLF")
		})
	}
}

// blockingReader blocks until its context is canceled.
type blockingReader struct{ ctx context.Context } //nolint:containedctx // Read takes no context

func (n blockingReader) Read([]byte) (int, error) {
	<-n.ctx.Done()
	return 0, io.EOF
}

// streamAttach attaches by pod name and by UID, with and without a TTY.
func streamAttach(t *testing.T, address, uid string) {
	t.Helper()
	for path, want := range map[string][]string{
		"/attach/default/streamed/talk":               {"heard hello\n", "mumbled\n"},
		"/attach/default/streamed/" + uid + "/screen": {"heard hello\r\n", ""},
	} {
		for name, e := range executors(t, address, path, streamQuery("input output error")) {
			t.Run(name+path[len("/attach/default/streamed"):], func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				in, stdin := io.Pipe()
				defer func() { require.NoError(t, stdin.Close()) }()
				var stdout, stderr syncBuffer
				done := make(chan error, 1)
				o := remotecommand.StreamOptions{Stdin: in, Stdout: &stdout, Stderr: &stderr}
				if want[1] == "" {
					o.Stderr, o.Tty = nil, true
				}
				go func() { done <- e.StreamWithContext(ctx, o) }()
				_, err := io.WriteString(stdin, "hello\n")
				require.NoError(t, err)
				require.Eventually(t, func() bool {
					return strings.Contains(stdout.String(), want[0]) && strings.Contains(stderr.String(), want[1])
				}, waitTimeout, 20*time.Millisecond)
				cancel()
				require.ErrorIs(t, <-done, context.Canceled)
			})
		}
	}
}

// syncBuffer is a buffer that is safe for concurrent use.
type syncBuffer struct {
	mu sync.Mutex // guards b
	b  strings.Builder
}

func (h *syncBuffer) Write(p []byte) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.b.Write(p)
}

func (h *syncBuffer) String() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.b.String()
}

// runtimeConnections counts the agent's TCP connections, all of which go to the runtime's streaming server.
func (n *node) runtimeConnections() int {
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

// streamDisconnect: the agent leaks no connection when a client disconnects.
func streamDisconnect(t *testing.T, n *node, address string) {
	t.Helper()
	for name, e := range executors(t, address, "/exec/default/streamed/main", streamQuery("output", "sh", "-c", "echo here; sleep 5")) {
		ctx, cancel := context.WithCancel(t.Context())
		var stdout syncBuffer
		done := make(chan error, 1)
		go func() { done <- e.StreamWithContext(ctx, remotecommand.StreamOptions{Stdout: &stdout}) }()
		require.Eventually(t, func() bool { return stdout.String() == "here\n" }, waitTimeout, 20*time.Millisecond, name)
		require.Positive(t, n.runtimeConnections())
		cancel()
		require.ErrorIs(t, <-done, context.Canceled)
	}
	require.Eventually(t, func() bool { return n.runtimeConnections() == 0 }, waitTimeout, 100*time.Millisecond)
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
		done := make(chan error, 1)
		go func() { done <- f.ForwardPorts() }()
		select {
		case <-ready:
		case err := <-done:
			require.NoError(t, err)
		}
		ports, err := f.GetPorts()
		require.NoError(t, err)
		for range 5 {
			require.Contains(t, fetch(t, fmt.Sprintf("http://127.0.0.1:%d/hostname", ports[0].Local)), "streamed")
		}
		close(stop)
		require.NoError(t, <-done)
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
	const query = "?command=true&output=1"
	for path, want := range map[string]string{
		"/exec/default/nope/main" + query:                        `404 pod "nope" does not exist in namespace "default"`,
		"/exec/default/streamed/0000/main" + query:               `404 pod "streamed" does not exist in namespace "default"`,
		"/exec/default/streamed/nope" + query:                    `404 container "nope" not found in pod "streamed"`,
		"/exec/default/streamed/ended" + query:                   `400 container "ended" in pod "streamed" is not running`,
		"/attach/default/streamed/ended?output=1":                `400 container "ended" in pod "streamed" is not running`,
		"/exec/default/streamed/main?output=1":                   "400 cannot exec: no command specified",
		"/exec/default/streamed/main?command=true":               "400 cannot exec: at least one of input, output and error is required",
		"/attach/default/streamed/main":                          "400 cannot attach: at least one of input, output and error is required",
		"/exec/default/streamed/main" + query + "&tty=1&error=1": "400 cannot exec: tty and error cannot be combined",
		"/portForward/default/streamed?port=0":                   `400 cannot forward ports: "0" is not a port`,
		"/portForward/default/nope":                              `404 pod "nope" does not exist in namespace "default"`,
		"/exec/default/streamed/main" + query:                    "400 Upgrade request required",
	} {
		require.Contains(t, fetch(t, "http://"+address+path), want, path)
	}
}
