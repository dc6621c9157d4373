// Package stream runs exec, attach and port forwarding against the agent's kubelet endpoints, with client-go's clients.
package stream

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"strings"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/streaming/pkg/httpstream"
	"k8s.io/streaming/pkg/httpstream/spdy"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

// pingPeriod keeps the runtime from closing an idle connection.
const pingPeriod = 5 * time.Second

// messageMax limits an error message of the agent or the runtime.
const messageMax = 4096

// upgrader is a SPDY round tripper that keeps what client-go discards or buries in its own errors.
type upgrader struct {
	*spdy.SpdyRoundTripper

	// report is the first text on an error stream. For exec and attach it is the final status, also after success.
	report atomic.Pointer[string]
}

func newUpgrader(agent http.RoundTripper) (*upgrader, error) {
	rt, err := spdy.NewRoundTripperWithConfig(spdy.RoundTripperConfig{UpgradeTransport: agent, PingPeriod: pingPeriod})
	return &upgrader{SpdyRoundTripper: rt}, err
}

// NewConnection implements httpstream.UpgradeRoundTripper.
func (u *upgrader) NewConnection(resp *http.Response) (httpstream.Connection, error) {
	if resp.StatusCode != http.StatusSwitchingProtocols {
		body, _ := readlimit.All(resp.Body, messageMax) // a truncated message is still useful
		if message := strings.TrimSpace(string(body)); message != "" {
			return nil, errors.New(message)
		}
		return nil, fmt.Errorf("the agent answered %s", resp.Status)
	}
	conn, err := u.SpdyRoundTripper.NewConnection(resp)
	return connection{conn, &u.report}, err
}

type connection struct {
	httpstream.Connection

	report *atomic.Pointer[string]
}

// CreateStream implements httpstream.Connection.
func (c connection) CreateStream(headers http.Header) (httpstream.Stream, error) {
	s, err := c.Connection.CreateStream(headers)
	if err != nil || headers.Get(corev1.StreamType) != corev1.StreamTypeError {
		return s, err
	}
	return errorStream{s, c.report}, nil
}

type errorStream struct {
	httpstream.Stream

	report *atomic.Pointer[string]
}

// Read implements io.Reader.
func (s errorStream) Read(p []byte) (int, error) {
	n, err := s.Stream.Read(p)
	if n > 0 {
		s.report.CompareAndSwap(nil, new(string(p[:n])))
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
