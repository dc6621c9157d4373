package e2e

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"
)

// The expected outcomes of a request. Any other is counted under its error message.
const (
	servedNew       = "served on a new connection"
	servedKeepAlive = "served on a reused connection"
	servedStream    = "streamed to the end"
	closedIdle      = "closed while idle"
	closedRefused   = "refused"
	closedQueued    = "reset before the first response"
)

// proxyClient sends at most about 60 requests a second to one pod. It avoids http.Transport, whose retries hide closed connections.
type proxyClient struct {
	address string
	stop    func() // waits for the requests in progress

	mu       sync.Mutex
	outcomes map[string]int
	config   string // the last X-Config header

	firstRefused, lastRefused time.Time
}

func startProxyClient(t *testing.T, ip string) *proxyClient {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	c := &proxyClient{address: net.JoinHostPort(ip, "8080"), outcomes: map[string]int{}, stop: func() { cancel(); running.Wait() }}
	t.Cleanup(c.stop)
	loop := func(delay time.Duration, use func(net.Conn)) {
		running.Go(func() {
			time.Sleep(delay)
			wait.Until(func() { c.connect(use) }, 25*time.Millisecond, ctx.Done())
		})
	}
	loop(0, func(conn net.Conn) { c.request(conn, "/", "Hello\n", servedNew) })
	loop(0, func(conn net.Conn) {
		for kind := servedNew; c.request(conn, "/", "Hello\n", kind) && ctx.Err() == nil; kind = servedKeepAlive {
			time.Sleep(50 * time.Millisecond)
		}
	})
	// The streams are staggered, so that at any time some outlast the pod's grace period.
	for i := range 5 {
		loop(time.Duration(i)*time.Second, func(conn net.Conn) { c.request(conn, "/cgi-bin/count?5", "1\n2\n3\n4\n5\n", servedStream) })
	}
	return c
}

func (c *proxyClient) connect(use func(net.Conn)) {
	conn, err := net.DialTimeout("tcp", c.address, time.Minute)
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		c.count(closedRefused)
		time.Sleep(100 * time.Millisecond) // keeps the rate of the streaming loops bounded
	case errors.Is(err, syscall.ECONNRESET):
		c.count(closedQueued)
	case err != nil:
		c.count(err.Error())
	default:
		use(conn)
		_ = conn.Close()
	}
}

// request counts the outcome of one request, and reports whether the connection can be reused.
func (c *proxyClient) request(conn net.Conn, path, want, success string) bool {
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: example\r\n\r\n", path) // if this fails, so does the read
	reader := bufio.NewReader(conn)
	if _, err := reader.Peek(1); err != nil && !os.IsTimeout(err) {
		if success == servedKeepAlive {
			c.count(closedIdle)
		} else {
			c.count(closedQueued)
		}
		return false
	}
	resp, err := http.ReadResponse(reader, nil)
	if err != nil {
		c.count(err.Error())
		return false
	}
	defer func() { _ = resp.Body.Close() }()
	if body, err := io.ReadAll(resp.Body); err != nil || string(body) != want {
		c.count(fmt.Sprintf("%s: %s %q: %v", path, resp.Status, body, err))
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.outcomes[success]++
	c.config = resp.Header.Get("X-Config")
	return !resp.Close
}

func (c *proxyClient) count(outcome string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.outcomes[outcome]++
	if outcome == closedRefused {
		c.lastRefused = time.Now()
		c.firstRefused = cmp.Or(c.firstRefused, c.lastRefused)
	}
}

func (c *proxyClient) outage() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lastRefused.Sub(c.firstRefused)
}

func (c *proxyClient) results() (outcomes map[string]int, config string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.outcomes), c.config
}
