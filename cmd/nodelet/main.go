// Command nodelet is a node agent: it runs Kubernetes Pods on one machine through a CRI runtime.
//
// This package assembles the commands, and has help, run and version. Each other group of nodelet help is a package in
// internal/command.
package main

import (
	"context"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/command/debugging"
	"nodelet.dev/nodelet/internal/telemetry/logging"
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
	cli.PrintError(logging.Printable(os.Stderr), cli.WithSudoHint(err, os.Geteuid()))
	os.Exit(cli.ExitCode(err))
}

// interruptGrace is how long a command may take to return after SIGINT or SIGTERM.
const interruptGrace = time.Second

// execute runs a command line. After an interrupt it abandons a command that stays blocked, for example on a pipe, so
// the caller must exit.
func execute(ctx context.Context, args []string) error {
	top := root()
	top.SetArgs(args)
	if cmd, rest, err := top.Find(args); err == nil {
		if err := debugging.CheckMissingDash(cmd, rest); err != nil {
			return err
		}
		if err := cli.CheckRepeatedFlags(cmd, rest); err != nil {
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
		return cli.WithExitCode(cli.ExitInterrupted, cli.ErrInterrupted)
	}
}
