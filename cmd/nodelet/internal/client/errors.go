package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"syscall"

	"nodelet.dev/nodelet/internal/agent"
)

// ErrNotRunning means that no agent listens on the socket.
var ErrNotRunning = errors.New("the agent is not running")

// UnreachableError means that a request got no response.
type UnreachableError struct{ error }

// Unwrap returns the cause.
func (e *UnreachableError) Unwrap() error { return e.error }

// PermissionError means that the user may not open the socket. Its message includes the remedy.
type PermissionError struct{ socket string }

// Error implements error.
func (e *PermissionError) Error() string {
	return fmt.Sprintf("cannot open %s: %v; run with sudo or join group %s", e.socket, fs.ErrPermission, agent.SocketGroup)
}

// Unwrap returns fs.ErrPermission.
func (*PermissionError) Unwrap() error { return fs.ErrPermission }

// connectionError classifies a connection error and adds advice.
func (c *Client) connectionError(err error) error {
	const start = "start it with systemctl start nodelet, or nodelet run"
	switch {
	case errors.Is(err, fs.ErrPermission):
		return &PermissionError{c.Socket}
	case errors.Is(err, fs.ErrNotExist):
		return &UnreachableError{fmt.Errorf("%w: no socket at %s; %s", ErrNotRunning, c.Socket, start)}
	case errors.Is(err, syscall.ECONNREFUSED):
		return &UnreachableError{fmt.Errorf("%w: connection refused at %s; %s; to see why it stopped, run journalctl -u nodelet -n 20",
			ErrNotRunning, c.Socket, start)}
	case errors.Is(err, context.Canceled):
		return err
	}
	return &UnreachableError{fmt.Errorf("cannot reach the agent at %s: %w", c.Socket, err)}
}

// responseError is a response with a status other than 200.
type responseError struct {
	action, message string
	code            int
}

func (e *responseError) Error() string {
	if e.action == "" {
		return e.message
	}
	return "cannot " + e.action + ": " + e.message
}

// IsNotFound reports whether the agent does not have the object of a request.
func IsNotFound(err error) bool { return hasStatus(err, http.StatusNotFound) }

// IsConflict reports whether the state of an object does not allow a request.
func IsConflict(err error) bool { return hasStatus(err, http.StatusConflict) }

func hasStatus(err error, code int) bool {
	refusal, is := errors.AsType[*responseError](err)
	return is && refusal.code == code
}

// IsUnreachable reports whether a request got no response.
func IsUnreachable(err error) bool {
	_, is := errors.AsType[*UnreachableError](err)
	return is
}

// IsUnavailable reports whether the agent is unreachable, or stopped in the middle of a response.
func IsUnavailable(err error) bool {
	return IsUnreachable(err) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET)
}
