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
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/portforward"
	"k8s.io/client-go/tools/remotecommand"
	"k8s.io/client-go/transport/spdy"
	"k8s.io/client-go/util/exec"

	"nodelet.dev/nodelet/runtime/fakecri"
)

// fakeStreamPod is the target of exec, attach and port-forward on fakecri.
const fakeStreamPod = `
apiVersion: v1
kind: Pod
metadata: {name: streamed}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  containers:
  - {name: main, image: "app:1", command: [nc, -ll, -p, "8080", -e, cat]}
  - {name: talk, image: "app:1", stdin: true, command: [sh, -c, "while read line; do echo heard $line; done; sleep 1000"]}
  - {name: ended, image: "app:1", command: [sh, -c, "exit 7"]}
EPHEMERAL`

const debugContainer = `
  ephemeralContainers:
  - {name: debug, image: "app:1", command: [sleep, "1000"], targetContainerName: main}
`

// TestStreams runs client-go's streaming clients against an agent on fakecri.
func TestStreams(t *testing.T) {
	n := newNodeWithoutRuntime(t, binary(t))
	cri := fakecri.New(fakecri.Options{PullAny: true})
	require.NoError(t, cri.Listen(strings.TrimPrefix(n.endpoint, "unix://")))
	t.Cleanup(cri.Close)
	n.start()
	n.apply("streamed", strings.ReplaceAll(fakeStreamPod, "EPHEMERAL", ""))
	n.await("streamed", "two containers run", func(p *corev1.Pod) bool { return countRunning(p) == 2 })
	n.apply("streamed", strings.ReplaceAll(fakeStreamPod, "EPHEMERAL", debugContainer))
	n.await("streamed", "the debug container runs", func(p *corev1.Pod) bool {
		return len(p.Status.EphemeralContainerStatuses) == 1 && p.Status.EphemeralContainerStatuses[0].State.Running != nil
	})
	address := n.tcpProxy()
	t.Run("exec", func(t *testing.T) {
		for _, container := range []string{"main", "debug"} {
			for name, e := range executors(t, address, "/exec/default/streamed/"+container, streamQuery("input output error", "sh", "-c", "read line; echo $line; echo oops >&2; exit 5")) {
				var stdout, stderr bytes.Buffer
				err := e.StreamWithContext(t.Context(), remotecommand.StreamOptions{Stdin: strings.NewReader("hello\n"), Stdout: &stdout, Stderr: &stderr})
				var exit exec.CodeExitError
				require.ErrorAs(t, err, &exit, "%s %s", container, name)
				require.Equal(t, 5, exit.Code)
				require.Equal(t, "hello\n", stdout.String())
				require.Equal(t, "oops\n", stderr.String())
			}
		}
	})
	t.Run("attach", func(t *testing.T) {
		for name, e := range executors(t, address, "/attach/default/streamed/talk", streamQuery("input output")) {
			c := startSession(t, e)
			require.Eventually(t, func() bool {
				_, err := io.WriteString(c.stdin, "hello\n")
				require.NoError(t, err)
				return strings.Contains(c.stdout.String(), "heard hello\n")
			}, waitTimeout, 20*time.Millisecond, name)
			c.disconnect()
			require.ErrorIs(t, <-c.done, context.Canceled)
		}
	})
	t.Run("port-forward", func(t *testing.T) { testPortForwardEcho(t, address) })
	t.Run("refused", func(t *testing.T) {
		for path, want := range map[string]string{
			"/exec/default/streamed/nope?command=true&output=1":  `404 container "nope" not found in pod "streamed"`,
			"/exec/default/streamed/ended?command=true&output=1": `400 container "ended" in pod "streamed" is not running`,
			"/attach/default/streamed/ended?output=1":            `400 container "ended" in pod "streamed" is not running`,
			"/portForward/default/nope":                          `404 pod "nope" does not exist in namespace "default"`,
		} {
			require.Contains(t, fetch(t, "http://"+address+path), want, path)
		}
	})
	t.Run("client disconnect", func(t *testing.T) {
		for name, e := range executors(t, address, "/exec/default/streamed/talk", streamQuery("input output", "sh", "-c", "echo here; cat; touch /tmp/over")) {
			c := startSession(t, e)
			require.Eventually(t, func() bool { return c.stdout.String() == "here\n" }, waitTimeout, 20*time.Millisecond, name)
			require.Positive(t, n.runtimeConnections())
			c.disconnect()
			require.ErrorIs(t, <-c.done, context.Canceled)
			require.Eventually(t, func() bool { return n.runtimeConnections() == 0 }, waitTimeout, 20*time.Millisecond, name)
		}
	})
	t.Run("agent shutdown", func(t *testing.T) {
		c := startSession(t, executors(t, address, "/exec/default/streamed/talk", streamQuery("input output", "sh", "-c", "echo here; cat"))["SPDY"])
		require.Eventually(t, func() bool { return c.stdout.String() == "here\n" }, waitTimeout, 20*time.Millisecond)
		n.stop()
		select {
		case err := <-c.done:
			t.Logf("the client got: %v", err) // SPDY does not carry the reason
		case <-time.After(waitTimeout):
			require.Fail(t, "the client is left waiting")
		}
		n.start()
		n.eventually("the pod keeps running", func() bool { p, ok := n.pods()["streamed"]; return ok && countRunning(&p) == 2 })
	})
}

func countRunning(p *corev1.Pod) int {
	count := 0
	for _, s := range p.Status.ContainerStatuses {
		if s.State.Running != nil {
			count++
		}
	}
	return count
}

// streamSession is a streaming client that runs in a goroutine.
type streamSession struct {
	stdin      *io.PipeWriter
	stdout     syncBuffer
	disconnect context.CancelFunc
	done       chan error
}

func startSession(t *testing.T, e remotecommand.Executor) *streamSession {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	in, stdin := io.Pipe()
	c := &streamSession{stdin: stdin, disconnect: cancel, done: make(chan error, 1)}
	go func() { c.done <- e.StreamWithContext(ctx, remotecommand.StreamOptions{Stdin: in, Stdout: &c.stdout}) }()
	t.Cleanup(func() { cancel(); require.NoError(t, stdin.Close()) })
	return c
}

func testPortForwardEcho(t *testing.T, address string) {
	t.Helper()
	transport, upgrader, err := spdy.RoundTripperFor(&rest.Config{Host: "http://" + address})
	require.NoError(t, err)
	dialer := spdy.NewDialer(upgrader, &http.Client{Transport: transport}, http.MethodPost, &url.URL{Scheme: "http", Host: address, Path: "/portForward/default/streamed"})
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
	for range 3 {
		conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", fmt.Sprintf("127.0.0.1:%d", ports[0].Local))
		require.NoError(t, err)
		_, err = io.WriteString(conn, "ping")
		require.NoError(t, err)
		got := make([]byte, 4)
		_, err = io.ReadFull(conn, got)
		require.NoError(t, err)
		require.Equal(t, "ping", string(got))
		require.NoError(t, conn.Close())
	}
	close(stop)
	require.NoError(t, <-done)
}
