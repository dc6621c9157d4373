package cli

import (
	"errors"
	"fmt"
	"io/fs"

	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
)

// Exit codes. 69, 75 and 78 follow sysexits.h.
const (
	ExitFailure     = 1
	ExitUsage       = 2
	ExitUnavailable = 69 // the agent or the runtime is unreachable
	ExitTemporary   = 75 // another process has locked the root directory or the manifest directory
	ExitConfig      = 78 // the configuration is invalid

	ExitInterrupted = 130 // as shells report an interrupt
)

// ExitCode returns the code with which the program exits after an error.
func ExitCode(err error) int {
	if e, ok := errors.AsType[*ExitError](err); ok {
		return e.code
	}
	if client.IsUnreachable(err) {
		return ExitUnavailable
	}
	return ExitFailure
}

// NeedsSudo reports whether err is a permission error that root would not get.
func NeedsSudo(err error, uid int) bool { return uid != 0 && errors.Is(err, fs.ErrPermission) }

// WithSudoHint adds advice to the permission error of any command, unless the error has its own.
func WithSudoHint(err error, uid int) error {
	if _, hasAdvice := errors.AsType[*client.PermissionError](err); NeedsSudo(err, uid) && !hasAdvice {
		return fmt.Errorf("%w; run with sudo", err)
	}
	return err
}

// ErrInterrupted means that SIGINT or SIGTERM has ended a command.
var ErrInterrupted = errors.New("interrupted")

// ExitError is an error with an exit code.
type ExitError struct {
	code int
	err  error
}

func (e *ExitError) Error() string { return e.err.Error() }

func (e *ExitError) Unwrap() error { return e.err }

// WithExitCode returns an error with which the program exits with the given code.
func WithExitCode(code int, err error) error { return &ExitError{code, err} }
