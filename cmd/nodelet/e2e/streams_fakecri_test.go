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

// onFake is a pod to connect into, for a runtime in memory.
const onFake = `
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

// TestStreams: without a container: the clients that kubectl is made of,
// against the daemon on the fake runtime.
func TestStreams(t *testing.T) {
	n := bare(t, binary(t))
	cri := fakecri.New(fakecri.Options{PullAny: true})
	require.NoError(t, cri.Listen(strings.TrimPrefix(n.endpoint, "unix://")))
	t.Cleanup(cri.Close)
	n.start()
	n.apply("streamed", strings.ReplaceAll(onFake, "EPHEMERAL", ""))
	n.await("streamed", "two run", func(p *corev1.Pod) bool { return runningOnes(p) == 2 })
	n.apply("streamed", strings.ReplaceAll(onFake, "EPHEMERAL", debugContainer))
	n.await("streamed", "one debugs", func(p *corev1.Pod) bool {
		return len(p.Status.EphemeralContainerStatuses) == 1 && p.Status.EphemeralContainerStatuses[0].State.Running != nil
	})
	address := n.bridge()
	t.Run("exec", func(t *testing.T) {
		for _, container := range []string{"main", "debug"} {
			for name, e := range executors(t, address, "/exec/default/streamed/"+container, words("input output error", "sh", "-c", "read line; echo $line; echo oops >&2; exit 5")) {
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
		for name, e := range executors(t, address, "/attach/default/streamed/talk", words("input output")) {
			c := converse(t, e)
			require.Eventually(t, func() bool {
				_, err := io.WriteString(c.say, "hello\n")
				require.NoError(t, err)
				return strings.Contains(c.stdout.String(), "heard hello\n")
			}, patience, 20*time.Millisecond, name)
			c.leave()
			require.ErrorIs(t, <-c.ended, context.Canceled)
		}
	})
	t.Run("port-forward", func(t *testing.T) { echoThrough(t, address) })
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
	t.Run("a client that goes away", func(t *testing.T) {
		for name, e := range executors(t, address, "/exec/default/streamed/talk", words("input output", "sh", "-c", "echo here; cat; touch /tmp/over")) {
			c := converse(t, e)
			require.Eventually(t, func() bool { return c.stdout.String() == "here\n" }, patience, 20*time.Millisecond, name)
			require.Positive(t, n.connections())
			c.leave()
			require.ErrorIs(t, <-c.ended, context.Canceled)
			require.Eventually(t, func() bool { return n.connections() == 0 }, patience, 20*time.Millisecond, name)
		}
	})
	t.Run("the end of the agent", func(t *testing.T) {
		c := converse(t, executors(t, address, "/exec/default/streamed/talk", words("input output", "sh", "-c", "echo here; cat"))["SPDY"])
		require.Eventually(t, func() bool { return c.stdout.String() == "here\n" }, patience, 20*time.Millisecond)
		n.stop()
		select {
		case err := <-c.ended:
			t.Logf("the client is told: %v", err) // by SPDY it does not hear why
		case <-time.After(patience):
			require.Fail(t, "the client is left waiting")
		}
		n.start()
		n.eventually("the pod runs on", func() bool { p, ok := n.pods()["streamed"]; return ok && runningOnes(&p) == 2 })
	})
}

func runningOnes(p *corev1.Pod) int {
	count := 0
	for _, s := range p.Status.ContainerStatuses {
		if s.State.Running != nil {
			count++
		}
	}
	return count
}

// conversation is a client in a goroutine.
type conversation struct {
	say    *io.PipeWriter
	stdout heard
	leave  context.CancelFunc
	ended  chan error
}

func converse(t *testing.T, e remotecommand.Executor) *conversation {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	in, say := io.Pipe()
	c := &conversation{say: say, leave: cancel, ended: make(chan error, 1)}
	go func() { c.ended <- e.StreamWithContext(ctx, remotecommand.StreamOptions{Stdin: in, Stdout: &c.stdout}) }()
	t.Cleanup(func() { cancel(); require.NoError(t, say.Close()) })
	return c
}

func echoThrough(t *testing.T, address string) {
	t.Helper()
	transport, upgrader, err := spdy.RoundTripperFor(&rest.Config{Host: "http://" + address})
	require.NoError(t, err)
	dialer := spdy.NewDialer(upgrader, &http.Client{Transport: transport}, http.MethodPost, &url.URL{Scheme: "http", Host: address, Path: "/portForward/default/streamed"})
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
	require.NoError(t, <-ended)
}
