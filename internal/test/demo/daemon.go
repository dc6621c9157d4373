package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// waitLimit bounds each wait for a condition. It only decides how long a failure takes.
const waitLimit = time.Minute

// daemon is a background process that outlives this command.
type daemon struct {
	name     string
	files    string // the path of its log and its PID file, without their extensions
	argument string // a path on its command line, which distinguishes it from a process that has reused its PID
}

func (d demo) agent() daemon {
	return daemon{name: "nodelet", files: d.path("nodelet"), argument: d.path("config.yaml")}
}

func (d demo) fakeRuntime() daemon {
	return daemon{name: "the fake runtime", files: d.path("fakecri"), argument: d.path("fakecri.sock")}
}

func (p daemon) log() string { return p.files + ".log" }

// start runs a command with additional variables in a new session, and waits until it is ready.
func (p daemon) start(ctx context.Context, command, env []string, hasStarted func() bool) (pid int, err error) {
	log, err := os.OpenFile(p.log(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return 0, fmt.Errorf("cannot open the log of %s: %w", p.name, err)
	}
	defer func() { _ = log.Close() }()
	cmd := exec.Command(command[0], command[1:]...) //nolint:noctx // the process outlives this command
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = "/", append(os.Environ(), env...), log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return 0, fmt.Errorf("cannot start %s: %w", p.name, err)
	}
	pid = cmd.Process.Pid
	if err := os.WriteFile(p.files+".pid", []byte(strconv.Itoa(pid)), 0o600); err != nil {
		return 0, errors.Join(fmt.Errorf("cannot write the PID file of %s: %w", p.name, err), cmd.Process.Kill())
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		_ = cmd.Wait() // the log has the reason
		cancel(fmt.Errorf("it has exited (%s)", cmd.ProcessState))
	}()
	if err := wait(ctx, hasStarted); err != nil {
		text, _ := os.ReadFile(p.log())
		return 0, fmt.Errorf("cannot start %s: %w; its log ends with:\n%s", p.name, err, text[max(0, len(text)-1000):])
	}
	return pid, nil
}

// stop terminates the process, if it is running.
func (p daemon) stop(ctx context.Context) error {
	text, _ := os.ReadFile(p.files + ".pid") // a process that was never started has no such file
	pid, _ := strconv.Atoi(string(text))
	hasExited := func() bool {
		commandLine, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		return !slices.Contains(strings.Split(string(commandLine), "\x00"), p.argument)
	}
	if hasExited() {
		return nil
	}
	logStep("stopping %s (pid %d)", p.name, pid)
	err := syscall.Kill(pid, syscall.SIGTERM)
	if err == nil {
		err = wait(ctx, hasExited)
	}
	if err != nil && !errors.Is(err, syscall.ESRCH) {
		return fmt.Errorf("cannot stop %s (pid %d): %w", p.name, pid, err)
	}
	return nil
}

// wait polls a condition for up to waitLimit.
func wait(ctx context.Context, condition func() bool) error {
	ctx, cancel := context.WithTimeoutCause(ctx, waitLimit, fmt.Errorf("gave up after %s", waitLimit))
	defer cancel()
	for !condition() {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(20 * time.Millisecond):
		}
	}
	return nil
}
