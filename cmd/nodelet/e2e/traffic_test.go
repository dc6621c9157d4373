package e2e

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// trafficPod has a server container, and a second container whose image the test updates in place.
const trafficPod = `
apiVersion: v1
kind: Pod
metadata: {name: busy}
spec:
  terminationGracePeriodSeconds: 10
  volumes: [{name: out, hostPath: {path: OUT}}]
  containers:
  - name: server
    image: nodelet.local/busybox:1
    command: [sh, -c, "trap 'exit 0' TERM; nc -l -p 9000 -e cat & httpd -f -p 8080 -h /out & sleep 100000 & wait"]
    readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1}
    volumeMounts: [{name: out, mountPath: /out}]
  - name: proxy
    image: nodelet.local/busybox:1
    command: [sh, -c, "trap 'exit 0' TERM; echo run >> /out/runs; sleep 100000 & wait"]
    volumeMounts: [{name: out, mountPath: /out}]
`

// traffic sends requests in a loop until its context is canceled.
type traffic struct {
	requests, echoes atomic.Int64
}

// request sends each HTTP request on a new connection.
func (c *traffic) request(ctx context.Context, address string) error {
	client := &http.Client{Timeout: 20 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	for ; ctx.Err() == nil; pause(ctx) {
		resp, err := client.Get("http://" + address + "/page") // without ctx, so that a request in flight completes
		if err != nil {
			return fmt.Errorf("after %d requests: %w", c.requests.Load(), err)
		}
		text, err := io.ReadAll(resp.Body)
		closeErr := resp.Body.Close()
		if err == nil {
			err = closeErr
		}
		if err != nil || resp.StatusCode != http.StatusOK || string(text) != "page" {
			return fmt.Errorf("after %d requests: %s %q: %w", c.requests.Load(), resp.Status, text, err)
		}
		c.requests.Add(1)
	}
	return nil
}

// echo exchanges lines over one long-lived connection.
func (c *traffic) echo(ctx context.Context, address string) error {
	var dialer net.Dialer
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	for lines := bufio.NewReader(conn); ctx.Err() == nil; pause(ctx) {
		if err := conn.SetDeadline(time.Now().Add(20 * time.Second)); err != nil {
			return err
		}
		want := fmt.Sprintf("line %d\n", c.echoes.Load())
		if _, err := io.WriteString(conn, want); err != nil {
			return fmt.Errorf("after %d lines: %w", c.echoes.Load(), err)
		}
		got, err := lines.ReadString('\n')
		if err != nil || got != want {
			return fmt.Errorf("after %d lines: %q instead of %q: %w", c.echoes.Load(), got, want, err)
		}
		c.echoes.Add(1)
	}
	return nil
}

// pause keeps a polling loop from starving the agent of CPU.
func pause(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-time.After(5 * time.Millisecond):
	}
}

// TestRealTrafficDuringSwaps: traffic to one container is not interrupted by 50 in-place image updates (swaps) of
// another.
func TestRealTrafficDuringSwaps(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		const updates = 50
		importImageTwo(t, c)
		n := newNode(t, bin, c.Endpoint())
		require.NoError(t, os.WriteFile(filepath.Join(n.outDir, "page"), []byte("page"), 0o600))
		n.start()
		n.apply("busy", trafficPod)
		before := n.awaitReady("busy")
		sandboxes := ctr(t, c, "containers", "ls", "-q", `labels."io.cri-containerd.kind"==sandbox`)

		var client traffic
		ctx, cancel := context.WithCancel(t.Context())
		var clients sync.WaitGroup
		var errs [2]error
		clients.Go(func() { errs[0] = client.request(ctx, before.Status.PodIP+":8080") })
		clients.Go(func() { errs[1] = client.echo(ctx, before.Status.PodIP+":9000") })
		t.Cleanup(func() { cancel(); clients.Wait() })
		n.eventually("the clients get responses", func() bool { return client.requests.Load() > 0 && client.echoes.Load() > 0 })

		began := time.Now()
		for i := 1; i <= updates; i++ {
			// Wait until the SIGTERM trap is set.
			n.eventually("the container is up", func() bool { return len(n.podOutput("runs")) == i })
			ref := []string{imageOne, imageTwo}[i%2]
			n.apply("busy", strings.Replace(trafficPod, "name: proxy\n    image: "+imageOne, "name: proxy\n    image: "+ref, 1))
			requests, echoes := client.requests.Load(), client.echoes.Load()
			n.await("busy", fmt.Sprint("update ", i), func(p *corev1.Pod) bool {
				return int(restarts(p, "proxy")) == i && statusOf(p, "proxy").State.Running != nil && statusOf(p, "proxy").Image == ref
			})
			n.eventually("the clients make progress", func() bool { return client.requests.Load() > requests && client.echoes.Load() > echoes })
		}
		took := time.Since(began)
		after := n.awaitReady("busy")
		cancel()
		clients.Wait()
		require.NoError(t, errs[0])
		require.NoError(t, errs[1])
		t.Logf("%d updates in %s, during %d requests and %d echoed lines", updates, took.Round(time.Millisecond), client.requests.Load(), client.echoes.Load())
		require.Less(t, took, 5*time.Minute)
		require.EqualValues(t, updates, restarts(&after, "proxy"), "one restart per update")
		require.Equal(t, statusOf(&before, "server"), statusOf(&after, "server"))
		require.Equal(t, before.Status.PodIP, after.Status.PodIP)
		require.Equal(t, before.UID, after.UID)
		require.Equal(t, sandboxes, ctr(t, c, "containers", "ls", "-q", `labels."io.cri-containerd.kind"==sandbox`))
	})
}
