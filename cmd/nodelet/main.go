// Command nodelet is a node agent: it runs Kubernetes Pods on one machine
// through a CRI runtime.
package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/internal/telemetry/logging"
)

// Exit codes. 69, 75 and 78 follow sysexits.h.
const (
	exitFailure     = 1
	exitUsage       = 2
	exitUnavailable = 69 // the agent or the runtime is unreachable
	exitTemporary   = 75 // another process has locked the root directory or the manifest directory
	exitConfig      = 78 // the configuration is invalid

	exitInterrupted = 130 // as shells report an interrupt
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	var err error
	if filepath.Base(os.Args[0]) == "kubelet" {
		err = kubeletCommand().ExecuteContext(ctx)
	} else {
		err = execute(ctx, os.Args[1:])
	}
	stop()
	if err == nil {
		return
	}
	printError(logging.Printable(os.Stderr), withSudoHint(err, os.Geteuid()))
	os.Exit(exitCode(err))
}

func exitCode(err error) int {
	if e, ok := errors.AsType[*exitError](err); ok {
		return e.code
	}
	if client.IsUnreachable(err) {
		return exitUnavailable
	}
	return exitFailure
}

// needsSudo reports whether err is a permission error that root would not get.
func needsSudo(err error, uid int) bool { return uid != 0 && errors.Is(err, fs.ErrPermission) }

// withSudoHint adds advice to the permission error of any command, unless the error has its own.
func withSudoHint(err error, uid int) error {
	if _, hasAdvice := errors.AsType[*client.PermissionError](err); needsSudo(err, uid) && !hasAdvice {
		return fmt.Errorf("%w; run with sudo", err)
	}
	return err
}

// interruptGrace is how long a command may take to return after SIGINT or SIGTERM.
const interruptGrace = time.Second

var errInterrupted = errors.New("interrupted")

// execute runs a command line. After an interrupt it abandons a command that stays blocked, for example on a pipe, so
// the caller must exit.
func execute(ctx context.Context, args []string) error {
	top := root()
	top.SetArgs(args)
	if cmd, rest, err := top.Find(args); err == nil {
		if err := checkMissingDash(cmd, rest); err != nil {
			return err
		}
		if err := checkRepeatedFlags(cmd, rest); err != nil {
			return err
		}
		if cmd.Name() == "run" || cmd.Name() == "setup" || cmd.Name() == "check" { // these must finish their cleanup
			return top.ExecuteContext(ctx)
		}
	}
	done := make(chan error, 1)
	go func() { done <- top.ExecuteContext(ctx) }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-done:
		return err
	case <-time.After(interruptGrace):
		return &exitError{exitInterrupted, errInterrupted}
	}
}

// exitError is an error with an exit code.
type exitError struct {
	code int
	err  error
}

func (e *exitError) Error() string { return e.err.Error() }

func (e *exitError) Unwrap() error { return e.err }
