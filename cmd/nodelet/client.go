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

// client speaks to the agent's socket.
type client struct {
	socket    string
	transport *http.Transport
	http      *http.Client
}

// answerTimeout is how long the agent may take to begin an answer. What follows
// may take for ever: a watch does.
const answerTimeout = 30 * time.Second

// answerMax is more than the agent can have to say of all its pods.
const answerMax = 256 << 20

// addRunDir gives a command the flag by which agentOf finds the agent.
func addRunDir(cmd *cobra.Command) {
	cmd.Flags().String("run-dir", config.Default().RunDirectory, "directory of the agent's socket")
}

func agentOf(cmd *cobra.Command) *client {
	return newClient(cmd.Flags().Lookup("run-dir").Value.String())
}

func newClient(runDir string) *client {
	socket := filepath.Join(runDir, agent.SocketName)
	transport := &http.Transport{
		ResponseHeaderTimeout: answerTimeout,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, "unix", socket)
		},
	}
	return &client{socket: socket, transport: transport, http: &http.Client{Transport: transport}}
}

// open asks for a path and returns the body of a good answer. The caller closes
// it.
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
		return nil, c.unreachable(err)
	}
	if resp.StatusCode != http.StatusOK {
		body, _ := readlimit.All(resp.Body, 4096)
		refused := &refusedError{path: path, code: resp.StatusCode, status: resp.Status, message: strings.TrimSpace(string(body))}
		return nil, errors.Join(refused, resp.Body.Close())
	}
	return resp.Body, nil
}

// refusedError is an answer of the agent that is not a good one.
type refusedError struct {
	path, status, message string
	code                  int
}

func (e *refusedError) Error() string {
	return fmt.Sprintf("cannot get %s: the agent answered %s: %s", e.path, e.status, e.message)
}

func isNotFound(err error) bool { return hasStatus(err, http.StatusNotFound) }

func hasStatus(err error, code int) bool {
	refused, is := errors.AsType[*refusedError](err)
	return is && refused.code == code
}

// isUnavailable reports whether the agent is not running, or stopped in the middle of a response.
func isUnavailable(err error) bool {
	e, is := errors.AsType[*exitError](err)
	return is && e.code == exitUnavailable || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET)
}

// get asks for a path and decodes the answer.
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
	if err := json.NewDecoder(io.LimitReader(body, answerMax)).Decode(into); err != nil {
		return errors.Join(fmt.Errorf("cannot read the answer of the agent to %s: %w", path, err), body.Close())
	}
	return body.Close()
}

// post asks the agent to change something, in a word that people know.
func (c *client) post(ctx context.Context, verb, path string, into any) error {
	return cannot(verb, c.do(ctx, http.MethodPost, path, into))
}

// postJSON is post with a body.
func (c *client) postJSON(ctx context.Context, verb, path string, content, into any) error {
	text, err := json.Marshal(content)
	if err != nil {
		return err
	}
	return cannot(verb, c.send(ctx, http.MethodPost, path, bytes.NewReader(text), into))
}

// cannot rewords a refusal of the agent for the user, and returns any other error unchanged.
func cannot(verb string, err error) error {
	if refused, ok := errors.AsType[*refusedError](err); ok {
		return fmt.Errorf("cannot %s: %s", verb, refused.message)
	}
	return err
}

// openLog is open with only the agent's own message as the error, because that names the pod and the container.
func (c *client) openLog(ctx context.Context, path string) (io.ReadCloser, error) {
	body, err := c.open(ctx, path)
	if refused, ok := errors.AsType[*refusedError](err); ok {
		return nil, errors.New(refused.message)
	}
	return body, err
}

// unreachable says what to do about an agent that does not answer.
func (c *client) unreachable(err error) error {
	switch {
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("cannot open %s: %w; run with sudo or join group %s", c.socket, fs.ErrPermission, agent.SocketGroup)
	case errors.Is(err, fs.ErrNotExist):
		return &exitError{
			exitUnavailable,
			fmt.Errorf("nodelet is not running: no socket at %s; start it: systemctl start nodelet, or nodelet run", c.socket),
		}
	case errors.Is(err, syscall.ECONNREFUSED):
		return &exitError{exitUnavailable, fmt.Errorf("nodelet is not running: nobody answers at %s; start it: systemctl start nodelet, or "+
			"nodelet run; its last words: journalctl -u nodelet -n 20", c.socket)}
	case errors.Is(err, context.Canceled):
		return err
	}
	return &exitError{exitUnavailable, fmt.Errorf("cannot ask the agent at %s: %w", c.socket, err)}
}
