// Package stream runs exec, attach and port forwarding against the agent's kubelet endpoints, with client-go's clients.
package stream

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"path"
	"strings"
	"sync"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/streaming/pkg/httpstream"
	"k8s.io/streaming/pkg/httpstream/spdy"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

// messageMax limits an error message of the agent or the runtime.
const messageMax = 4096

// upgrader is a SPDY round tripper for one connection. It captures the final status and error messages, which client-go
// discards or wraps.
type upgrader struct {
	*spdy.SpdyRoundTripper

	socket net.Conn
	// keepsInput is set if the agent runs the command itself, so that the runtime cannot cut off its input.
	keepsInput atomic.Bool
	// outputs counts the open output streams. outputClosed is set with the end of the first, and outputEnded is closed with the last.
	outputs      atomic.Int32
	outputClosed atomic.Bool
	outputEnded  chan struct{}
	// status is the error stream of exec or attach, once it exists.
	status atomic.Pointer[errorStream]
	// finalStatus is the final status of exec or attach, which the runtime sends on the error stream even after success.
	finalStatus atomic.Pointer[string]
	// onForwardError, if set, receives the error streams of port forwarding in place of client-go.
	onForwardError func(conn httpstream.Connection, port, message string)
}

// newUpgrader returns an upgrader whose connection pings every pingPeriod, or only when ping is called.
func newUpgrader(agent *http.Transport, pingsPeriodically bool) (u *upgrader, err error) {
	u = &upgrader{outputEnded: make(chan struct{})}
	dial := func(ctx context.Context, network, address string) (_ net.Conn, err error) {
		u.socket, err = agent.DialContext(ctx, network, address)
		return u.socket, err
	}
	config := spdy.RoundTripperConfig{UpgradeTransport: &http.Transport{DialContext: dial}}
	if pingsPeriodically {
		config.PingPeriod = pingPeriod
	}
	u.SpdyRoundTripper, err = spdy.NewRoundTripperWithConfig(config)
	return u, err
}

// ping sends an empty data frame, because the connection has no method for a single ping. The runtime counts that frame as activity,
// and discards it.
func (u *upgrader) ping() {
	if s := u.status.Load(); s != nil {
		_, _ = s.Write(nil) // the readers report a lost connection
	}
}

// drop closes the socket before any stream. A command would take a closed stream for the end of its input.
func (u *upgrader) drop() {
	if u.socket != nil {
		_ = u.socket.Close()
	}
}

// NewConnection implements httpstream.UpgradeRoundTripper.
func (u *upgrader) NewConnection(resp *http.Response) (httpstream.Connection, error) {
	if resp.StatusCode != http.StatusSwitchingProtocols {
		body, _ := readlimit.All(resp.Body, messageMax) // a truncated message is still useful
		if message := strings.TrimSpace(string(body)); message != "" {
			return nil, errors.New(message)
		}
		return nil, fmt.Errorf("the agent returned %s", resp.Status)
	}
	u.keepsInput.Store(resp.Header.Get(agentapi.WholeInputHeader) != "")
	conn, err := u.SpdyRoundTripper.NewConnection(resp)
	return connection{conn, u}, err
}

type connection struct {
	httpstream.Connection

	upgrader *upgrader
}

// Close implements httpstream.Connection.
func (c connection) Close() error {
	c.upgrader.drop()
	return c.Connection.Close()
}

// CreateStream implements httpstream.Connection.
func (c connection) CreateStream(headers http.Header) (httpstream.Stream, error) {
	s, err := c.Connection.CreateStream(headers)
	if err != nil {
		return nil, err
	}
	switch headers.Get(corev1.StreamType) {
	case corev1.StreamTypeError:
		if handle, port := c.upgrader.onForwardError, headers.Get(corev1.PortHeader); handle != nil {
			return divertedStream{s, func(message string) { handle(c, port, message) }}, nil
		}
		status := &errorStream{Stream: s, upgrader: c.upgrader}
		c.upgrader.status.Store(status)
		return status, nil
	case corev1.StreamTypeStdout, corev1.StreamTypeStderr:
		c.upgrader.outputs.Add(1) // client-go creates all streams before it reads any
		return outputStream{s, sync.OnceFunc(func() {
			c.upgrader.outputClosed.Store(true)
			if c.upgrader.outputs.Add(-1) == 0 {
				close(c.upgrader.outputEnded)
			}
		})}, nil
	}
	return s, nil
}

type errorStream struct {
	httpstream.Stream

	text     string
	upgrader *upgrader
}

// Read implements io.Reader.
func (s *errorStream) Read(p []byte) (int, error) {
	n, err := s.Stream.Read(p)
	if n > 0 && len(s.text) < messageMax {
		s.text += string(p[:n])
		s.upgrader.finalStatus.Store(new(s.text))
	}
	return n, err
}

type outputStream struct {
	httpstream.Stream

	ended func()
}

// Read implements io.Reader.
func (s outputStream) Read(p []byte) (int, error) {
	n, err := s.Stream.Read(p)
	if err != nil {
		s.ended()
	}
	return n, err
}

// endpoint includes the UID, so that a request never reaches the pod's replacement.
func endpoint(kind agentapi.StreamKind, p *corev1.Pod, container string, query url.Values) *url.URL {
	return &url.URL{
		Scheme: "http", Host: "nodelet", RawQuery: query.Encode(),
		Path: path.Join("/", string(kind), p.Namespace, p.Name, string(p.UID), container),
	}
}
