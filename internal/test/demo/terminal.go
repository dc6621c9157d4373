package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"golang.org/x/term"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/clitest"
)

const (
	// readingTime is the pause before each command, if a person is watching.
	readingTime = 2 * time.Second
	// commandLimit only decides how long a stuck command takes to fail.
	commandLimit = 3 * time.Minute
	// defaultWidth is the width of the output if it goes to a file or a pipe.
	defaultWidth = 120
)

// terminal shows and runs the tour's commands, and checks their results. After the first failure, it does nothing.
type terminal struct {
	demo

	out   io.Writer
	width uint16
	pause time.Duration
	setup string // the commands that have changed the shell's state so far
	err   error  // the first failure
}

func (d demo) newTerminal() *terminal {
	t := &terminal{demo: d, out: os.Stdout, width: defaultWidth}
	if width, _, err := term.GetSize(int(os.Stdout.Fd())); err == nil {
		t.pause, t.width = readingTime, uint16(width)
	}
	return t
}

// say prints a line of commentary.
func (t *terminal) say(text string) {
	if t.err == nil {
		fmt.Fprintf(t.out, "\n==> %s\n", text)
	}
}

// set runs a command that changes the shell's state. Each later command has its own shell, which repeats it first.
func (t *terminal) set(ctx context.Context, line string) {
	t.run(ctx, line)
	t.setup += line + "\n"
}

// run shows and runs a command that must succeed, and returns its output.
func (t *terminal) run(ctx context.Context, line string) string {
	return t.runWithExitCode(ctx, line, 0)
}

func (t *terminal) runWithExitCode(ctx context.Context, line string, want int) string {
	if t.err != nil {
		return ""
	}
	select {
	case <-ctx.Done():
	case <-time.After(t.pause):
	}
	fmt.Fprintf(t.out, "\n$ %s\n", line)
	ctx, cancel := context.WithTimeout(ctx, commandLimit)
	defer cancel()
	var output strings.Builder
	cmd := exec.CommandContext(ctx, "sh", "-ec", t.setup+line)
	if t.pause == 0 { // nobody is watching
		cmd.Env = append(os.Environ(), "NO_COLOR=1")
	}
	switch err := runOnTerminal(cmd, t.width, io.MultiWriter(t.out, &output)); {
	case ctx.Err() != nil:
		t.err = fmt.Errorf("%q did not finish within %s", line, commandLimit)
	case cmd.ProcessState == nil:
		t.err = fmt.Errorf("cannot run %q: %w", line, err)
	case cmd.ProcessState.ExitCode() != want:
		t.err = fmt.Errorf("%q ended with %s, want exit status %d", line, cmd.ProcessState, want)
	}
	return output.String()
}

// runOnTerminal runs a command on a pseudo-terminal, because nodelet lays its output out differently for a pipe.
func runOnTerminal(cmd *exec.Cmd, width uint16, out io.Writer) error {
	screen, device, err := clitest.OpenTerminal(width)
	if err != nil {
		return err
	}
	defer screen.Close() //nolint:errcheck // it was only read from
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = device, device, &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) } // a child would keep the terminal open
	if _, err = term.MakeRaw(int(device.Fd())); err == nil {                             // so that lines keep their plain ends
		err = cmd.Start()
	}
	if err = errors.Join(err, device.Close()); err != nil {
		return err
	}
	_, _ = io.Copy(out, screen) // a closed terminal reports EIO instead of EOF
	return cmd.Wait()
}

// check prints a claim that holds, or fails the tour.
func (t *terminal) check(holds bool, format string, args ...any) {
	switch claim := fmt.Sprintf(format, args...); {
	case t.err != nil:
	case holds:
		fmt.Fprintf(t.out, "[ok] %s\n", claim)
	default:
		t.err = fmt.Errorf("this check has failed: %s", claim)
	}
}

// await waits until the output of a nodelet command contains text, without showing the command.
func (t *terminal) await(ctx context.Context, text string, args ...string) {
	if t.err != nil {
		return
	}
	err := wait(ctx, func() bool {
		out, _ := t.nodelet(ctx, args...).Output() // a failure is retried
		return strings.Contains(string(out), text)
	})
	if err != nil {
		t.err = fmt.Errorf("nodelet %s does not print %q: %w", strings.Join(args, " "), text, err)
	}
}

// pods returns the tour's pods, without showing a command. It waits for their containers to be ready, because apply --wait can
// return while a restored container or an idle one is starting.
func (t *terminal) pods(ctx context.Context) (pods webPods) {
	for i := 0; i < len(pods) && t.err == nil; i++ {
		name := fmt.Sprintf("web-%d", i)
		var readErr error
		err := wait(ctx, func() bool {
			pods[i], readErr = t.pod(ctx, name)
			return readErr == nil && isReady(&pods[i])
		})
		if err != nil {
			t.err = errors.Join(fmt.Errorf("pod %s is not ready: %w", name, err), readErr)
		}
	}
	return pods
}

func (d demo) pod(ctx context.Context, name string) (p corev1.Pod, err error) {
	out, err := d.nodelet(ctx, "status", name, "-o", "json").Output()
	if err == nil {
		err = json.Unmarshal(out, &p)
	}
	return p, err
}
