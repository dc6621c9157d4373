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
	// askWait bounds one request.
	askWait = 20 * time.Second
	// askPause leaves the processors to those who upgrade.
	askPause = time.Millisecond
)

// Client asks a server for two slots in a closed loop, with a connection for each
// request, and notes what it met.
type Client struct {
	mu  sync.Mutex // guards met
	met Met
}

// Met is what a Client met so far.
type Met struct {
	Answered, Failed int64
	// Last is the newest answer, and Failure the newest error.
	Last    string
	Failure error
	// Longest is the longest time between two answers.
	Longest time.Duration
}

// Met returns what the client met so far.
func (c *Client) Met() Met {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.met
}

// Run asks until its context ends. It ends for no failure.
func (c *Client) Run(ctx context.Context, address string) {
	answered := time.Now()
	for ctx.Err() == nil {
		line, err := ask(ctx, address)
		if ctx.Err() != nil {
			return
		}
		c.mu.Lock()
		if err != nil {
			c.met.Failed++
			c.met.Failure = err
		} else {
			c.met.Answered++
			c.met.Last = line
			c.met.Longest = max(c.met.Longest, time.Since(answered))
			answered = time.Now()
		}
		c.mu.Unlock()
		time.Sleep(askPause)
	}
}

// ask asks once, and returns the line that the server answers with.
func ask(ctx context.Context, address string) (line string, err error) {
	dialer := net.Dialer{Timeout: askWait}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	if err := conn.SetDeadline(time.Now().Add(askWait)); err != nil {
		return "", err
	}
	return bufio.NewReader(conn).ReadString('\n')
}
