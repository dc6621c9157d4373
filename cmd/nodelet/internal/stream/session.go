package stream

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/term"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/remotecommand"
	"k8s.io/client-go/transport/spdy"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/host"
)

// ErrLost means that a session ended without a final status. The client cannot tell why.
var ErrLost = errors.New("lost the connection to the container before the exit code arrived, so the output may be incomplete")

var errUnreadInput = errors.New("the command stopped reading its input, and the container runtime reports no exit code")

// statusTimeout limits the wait for the final status after the output closes, if the input exceeded pipeBytes.
const statusTimeout = 5 * time.Second

// Session connects local streams to a process in a container.
type Session struct {
	// Agent dials the agent's socket.
	Agent *http.Transport
	// Stdin is nil if the process gets no input.
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	// Terminal, if set, is in raw mode during the session, and the container's terminal follows its size.
	Terminal *os.File
}

// TerminalOf returns the terminal that r reads from, or nil.
func TerminalOf(r io.Reader) *os.File {
	if f, is := r.(*os.File); is && term.IsTerminal(int(f.Fd())) {
		return f
	}
	return nil
}

// Exec runs a command. If it exits with a code other than 0, the error is client-go's exec.CodeExitError.
func (s Session) Exec(ctx context.Context, p *corev1.Pod, container string, command []string) error {
	return s.run(ctx, agentapi.StreamExec, p, container, url.Values{corev1.ExecCommandParam: command})
}

// IsMissingProgram reports whether Exec failed because the image lacks the program. Runtimes report that only as text.
func IsMissingProgram(err error) bool {
	return err != nil && (strings.Contains(err.Error(), "executable file") || strings.Contains(err.Error(), ": stat /"))
}

// Attach connects to the main process of a container, and reports whether any output arrived.
func (s Session) Attach(ctx context.Context, p *corev1.Pod, container string) (received bool, err error) {
	var output outputFlag
	s.Stdout, s.Stderr = io.MultiWriter(&output, s.Stdout), io.MultiWriter(&output, s.Stderr)
	err = s.run(ctx, agentapi.StreamAttach, p, container, url.Values{})
	return output.Load(), err
}

// outputFlag is set by any write.
type outputFlag struct{ atomic.Bool }

// Write implements io.Writer.
func (f *outputFlag) Write(p []byte) (int, error) {
	f.Store(true)
	return len(p), nil
}

func (s Session) run(ctx context.Context, kind agentapi.StreamKind, p *corev1.Pod, container string, query url.Values) error {
	// client-go would log that input remains when the process exits.
	ctx, cancel := context.WithCancelCause(klog.NewContext(ctx, klog.Logger{}))
	defer cancel(nil)
	u, err := newUpgrader(s.Agent, s.Terminal != nil)
	if err != nil {
		return err
	}
	wait := &outputWait{since: time.Now()}
	options := remotecommand.StreamOptions{Stdout: checkedWriter{wait.pausedBy(s.Stdout), cancel}}
	query.Set(corev1.ExecStdoutParam, "1")
	input := &trackedInput{r: s.Stdin, outputClosed: &u.outputClosed, fail: func(err error) {
		cancel(err)
		u.drop()
	}}
	if s.Stdin != nil {
		options.Stdin = input.start()
		query.Set(corev1.ExecStdinParam, "1")
	}
	if s.Terminal == nil {
		query.Set(corev1.ExecStderrParam, "1")
		options.Stderr = checkedWriter{wait.pausedBy(s.Stderr), cancel}
		go wait.pingWhileIdle(ctx, u.ping)
	} else {
		query.Set(corev1.ExecTTYParam, "1")
		fd := int(s.Terminal.Fd())
		before, err := term.MakeRaw(fd)
		if err != nil {
			return fmt.Errorf("cannot set up the terminal: %w", err)
		}
		defer func() { _ = term.Restore(fd, before) }() // fails only if the terminal is gone
		sizes := sizeQueue{fd: fd, changed: make(chan os.Signal, 1), done: ctx.Done()}
		sizes.changed <- syscall.SIGWINCH // for the initial size
		signal.Notify(sizes.changed, syscall.SIGWINCH)
		defer signal.Stop(sizes.changed)
		options.Tty, options.TerminalSizeQueue = true, sizes
	}
	executor, err := remotecommand.NewSPDYExecutorForTransports(u, spdy.NewUpgraderForStreaming(u), http.MethodPost,
		endpoint(kind, p, container, query))
	if err != nil {
		return err
	}
	go failIfStalled(ctx, u, input, cancel)
	switch err := executor.StreamWithContext(ctx, options); {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err == nil && u.finalStatus.Load() == nil: // client-go treats a closed connection as success
		return ErrLost
	case err == nil && !u.keepsInput.Load() && input.wasCutOff():
		return ErrInputCutOff
	default:
		return err
	}
}

// failIfStalled aborts a session that would hang. Before containerd reports an exit code, it waits for its write to the
// process's input, which blocks forever if the process has exited and the pipe is full.
func failIfStalled(ctx context.Context, u *upgrader, input *trackedInput, fail context.CancelCauseFunc) {
	select {
	case <-ctx.Done():
	case <-u.outputEnded:
		if host.Sleep(ctx, statusTimeout) && input.exceedsPipeBuffer() && u.finalStatus.Load() == nil {
			fail(errUnreadInput)
		}
	}
}

// checkedWriter ends the session if a write fails. client-go would discard the remaining output and report success.
type checkedWriter struct {
	w    io.Writer
	fail context.CancelCauseFunc
}

// Write implements io.Writer.
func (c checkedWriter) Write(p []byte) (int, error) {
	n, err := c.w.Write(p)
	if err != nil {
		c.fail(err)
	}
	return n, err
}

// sizeQueue reports the size of a terminal whenever it changes.
type sizeQueue struct {
	fd      int
	changed chan os.Signal
	done    <-chan struct{}
}

// Next implements remotecommand.TerminalSizeQueue.
func (q sizeQueue) Next() *remotecommand.TerminalSize {
	select {
	case <-q.done:
		return nil
	case <-q.changed:
	}
	width, height, err := term.GetSize(q.fd)
	if err != nil {
		return nil
	}
	return &remotecommand.TerminalSize{Width: uint16(width), Height: uint16(height)}
}
