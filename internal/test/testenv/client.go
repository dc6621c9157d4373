package testenv

import (
	"bufio"
	"context"
	"errors"
	"net"
	"sync"
	"time"
)

const (
	// requestTimeout bounds one request.
	requestTimeout = 20 * time.Second
	// requestInterval leaves CPU time for the upgrade.
	requestInterval = time.Millisecond
)

// Client sends sequential requests to the hot-upgrade test server, one connection each, and records statistics.
type Client struct {
	mu    sync.Mutex // guards stats
	stats ClientStats
}

// ClientStats holds a Client's request statistics.
type ClientStats struct {
	Succeeded, Failed int64
	// Last is the latest response, and Failure the latest error.
	Last    string
	Failure error
	// LongestGap is the longest gap between two responses.
	LongestGap time.Duration
}

// Stats returns the statistics so far.
func (c *Client) Stats() ClientStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stats
}

// Run sends requests until ctx is done. It continues after failures.
func (c *Client) Run(ctx context.Context, address string) {
	answered := time.Now()
	for ctx.Err() == nil {
		line, err := request(ctx, address)
		if ctx.Err() != nil {
			return
		}
		c.mu.Lock()
		if err != nil {
			c.stats.Failed++
			c.stats.Failure = err
		} else {
			c.stats.Succeeded++
			c.stats.Last = line
			c.stats.LongestGap = max(c.stats.LongestGap, time.Since(answered))
			answered = time.Now()
		}
		c.mu.Unlock()
		time.Sleep(requestInterval)
	}
}

// request connects once and returns the server's response line.
func request(ctx context.Context, address string) (line string, err error) {
	dialer := net.Dialer{Timeout: requestTimeout}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	if err := conn.SetDeadline(time.Now().Add(requestTimeout)); err != nil {
		return "", err
	}
	return bufio.NewReader(conn).ReadString('\n')
}
