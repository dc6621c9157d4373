package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/internal/agent"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

// client is an HTTP client for the agent's Unix socket.
type client struct {
	socket    string
	transport *http.Transport
	http      *http.Client
}

// responseHeaderTimeout limits the wait for response headers. The body has no time limit, because watches stream indefinitely.
const responseHeaderTimeout = 30 * time.Second

// maxResponseBytes limits a JSON response. It far exceeds the largest pod list.
const maxResponseBytes = 256 << 20

// addRunDir adds the flag that clientFor uses to locate the agent's socket.
func addRunDir(cmd *cobra.Command) {
	cmd.Flags().String("run-dir", config.Default().RunDirectory, "directory of the agent's socket")
}

func clientFor(cmd *cobra.Command) *client {
	return newClient(cmd.Flags().Lookup("run-dir").Value.String())
}

func newClient(runDir string) *client {
	socket := filepath.Join(runDir, agent.SocketName)
	transport := &http.Transport{
		ResponseHeaderTimeout: responseHeaderTimeout,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, "unix", socket)
		},
	}
	return &client{socket: socket, transport: transport, http: &http.Client{Transport: transport}}
}

// open sends a GET request and returns the body of a successful response. The caller closes it.
func (c *client) open(ctx context.Context, path string) (io.ReadCloser, error) {
	return c.request(ctx, http.MethodGet, path, http.NoBody)
}

func (c *client) request(ctx context.Context, method, path string, body io.Reader) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://nodelet"+path, body)
	if err != nil {
		return nil, err
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, c.connectionError(err)
	}
	if resp.StatusCode != http.StatusOK {
		body, _ := readlimit.All(resp.Body, 4096)
		respErr := &responseError{path: path, code: resp.StatusCode, status: resp.Status, message: strings.TrimSpace(string(body))}
		return nil, errors.Join(respErr, resp.Body.Close())
	}
	return resp.Body, nil
}

// responseError is a response with a status other than 200.
type responseError struct {
	path, status, message string
	code                  int
}

func (e *responseError) Error() string {
	return fmt.Sprintf("cannot get %s: the agent returned %s: %s", e.path, e.status, e.message)
}

func isNotFound(err error) bool { return hasStatus(err, http.StatusNotFound) }

func hasStatus(err error, code int) bool {
	respErr, is := errors.AsType[*responseError](err)
	return is && respErr.code == code
}

// isUnavailable reports whether the agent is not running, or stopped in the middle of a response.
func isUnavailable(err error) bool {
	e, is := errors.AsType[*exitError](err)
	return is && e.code == exitUnavailable || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET)
}

// get sends a GET request and decodes the JSON response.
func (c *client) get(ctx context.Context, path string, into any) error {
	return c.do(ctx, http.MethodGet, path, into)
}

// do is get for any method.
func (c *client) do(ctx context.Context, method, path string, into any) error {
	return c.send(ctx, method, path, http.NoBody, into)
}

func (c *client) send(ctx context.Context, method, path string, content io.Reader, into any) error {
	body, err := c.request(ctx, method, path, content)
	if err != nil {
		return err
	}
	if err := json.NewDecoder(io.LimitReader(body, maxResponseBytes)).Decode(into); err != nil {
		return errors.Join(fmt.Errorf("cannot read the agent's response to %s: %w", path, err), body.Close())
	}
	return body.Close()
}

// post sends a POST request. verb names the operation in error messages.
func (c *client) post(ctx context.Context, verb, path string, into any) error {
	return operationError(verb, c.do(ctx, http.MethodPost, path, into))
}

// postJSON is post with a body.
func (c *client) postJSON(ctx context.Context, verb, path string, content, into any) error {
	text, err := json.Marshal(content)
	if err != nil {
		return err
	}
	return operationError(verb, c.send(ctx, http.MethodPost, path, bytes.NewReader(text), into))
}

// operationError formats an error response as "cannot VERB: MESSAGE", and returns any other error unchanged.
func operationError(verb string, err error) error {
	if respErr, ok := errors.AsType[*responseError](err); ok {
		return fmt.Errorf("cannot %s: %s", verb, respErr.message)
	}
	return err
}

// openLog is open with only the agent's own message as the error, because that names the pod and the container.
func (c *client) openLog(ctx context.Context, path string) (io.ReadCloser, error) {
	body, err := c.open(ctx, path)
	if respErr, ok := errors.AsType[*responseError](err); ok {
		return nil, errors.New(respErr.message)
	}
	return body, err
}

var errNotRunning = errors.New("the agent is not running")

// connectionError adds advice and an exit code to a connection error.
func (c *client) connectionError(err error) error {
	switch {
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("cannot open %s: %w; run with sudo or join group %s", c.socket, fs.ErrPermission, agent.SocketGroup)
	case errors.Is(err, fs.ErrNotExist):
		return &exitError{
			exitUnavailable,
			fmt.Errorf("%w: no socket at %s; start it with systemctl start nodelet, or nodelet run", errNotRunning, c.socket),
		}
	case errors.Is(err, syscall.ECONNREFUSED):
		return &exitError{exitUnavailable, fmt.Errorf("%w: connection refused at %s; start it with "+
			"systemctl start nodelet, or nodelet run; to see why it stopped, run journalctl -u nodelet -n 20", errNotRunning, c.socket)}
	case errors.Is(err, context.Canceled):
		return err
	}
	return &exitError{exitUnavailable, fmt.Errorf("cannot reach the agent at %s: %w", c.socket, err)}
}
