// Package client is the typed client of the agent's socket. It has one method for each route.
package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/agent"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

const (
	// responseHeaderTimeout limits the wait for response headers. The body has no time limit, because watches stream indefinitely.
	responseHeaderTimeout = 30 * time.Second
	// responseBytesMax limits a JSON response. It far exceeds the largest pod list.
	responseBytesMax = 256 << 20
	// messageBytesMax limits the message of an error response.
	messageBytesMax = 4096
)

// These timeouts keep a stuck agent from delaying a command that also works without an agent.
const (
	// QueryTimeout is for an answer that improves the command's result.
	QueryTimeout = 5 * time.Second
	// GlanceTimeout is for an answer that at most adds a warning about the agent.
	GlanceTimeout = time.Second
)

// Client sends requests to the agent.
type Client struct {
	// Socket is the path of the agent's socket.
	Socket string
	// Transport dials the socket. Exec, attach and port forwarding upgrade its connections.
	Transport *http.Transport
}

// New returns a client of the agent with the given run directory. It does not connect yet.
func New(runDir string) *Client {
	socket := filepath.Join(runDir, agent.SocketName)
	return &Client{Socket: socket, Transport: &http.Transport{
		ResponseHeaderTimeout: responseHeaderTimeout,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, "unix", socket)
		},
	}}
}

// request is one call of a route.
type request struct {
	method, path string
	body         []byte
	// action completes "cannot ..." in the error for a refusal. Without one, the error is only the agent's message.
	action string
}

// open returns the body of a successful response. The caller closes it.
func (c *Client) open(ctx context.Context, r request) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, r.method, "http://nodelet"+r.path, bytes.NewReader(r.body))
	if err != nil {
		return nil, err
	}
	resp, err := (&http.Client{Transport: c.Transport}).Do(req)
	if err != nil {
		return nil, c.connectionError(err)
	}
	if resp.StatusCode != http.StatusOK {
		message, _ := readlimit.All(resp.Body, messageBytesMax) // a truncated message is still useful
		refusal := &responseError{action: r.action, code: resp.StatusCode, message: strings.TrimSpace(string(message))}
		return nil, errors.Join(refusal, resp.Body.Close())
	}
	return resp.Body, nil
}

// call sends a request and decodes its JSON response.
func call[Response any](ctx context.Context, c *Client, r request) (response Response, err error) {
	body, err := c.open(ctx, r)
	if err != nil {
		return response, err
	}
	if err := json.NewDecoder(io.LimitReader(body, responseBytesMax)).Decode(&response); err != nil {
		return response, errors.Join(fmt.Errorf("cannot read the agent's response to %s: %w", r.path, err), body.Close())
	}
	return response, body.Close()
}

func get[Response any](ctx context.Context, c *Client, action, path string) (Response, error) {
	return call[Response](ctx, c, request{method: http.MethodGet, path: path, action: action})
}

func post[Response any](ctx context.Context, c *Client, action, path string) (Response, error) {
	return call[Response](ctx, c, request{method: http.MethodPost, path: path, action: action})
}

func postJSON[Response, Body any](ctx context.Context, c *Client, action, path string, content Body) (response Response, err error) {
	body, err := json.Marshal(content)
	if err != nil {
		return response, err
	}
	return call[Response](ctx, c, request{method: http.MethodPost, path: path, body: body, action: action})
}

// command sends a POST request whose response is empty.
func (c *Client) command(ctx context.Context, action, path string) error {
	_, err := post[struct{}](ctx, c, action, path)
	return err
}

// pathOf returns NAMESPACE/NAME for a URL.
func pathOf(key types.NamespacedName) string {
	return url.PathEscape(key.Namespace) + "/" + url.PathEscape(key.Name)
}
