package fakecri

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	"k8s.io/cri-streaming/pkg/streaming/remotecommand"
	"k8s.io/utils/exec"
)

// streamServerForLocked checks that a container is running and returns the streaming server.
func (s *Server) streamServerForLocked(id string) (*streamServer, error) {
	if _, err := s.runningContainerLocked(id); err != nil {
		return nil, err
	}
	server, err := s.streamsLocked()
	if err != nil {
		return nil, status.Error(codes.Unknown, err.Error())
	}
	return server, nil
}

// Exec implements CRI. The command starts when a client connects to the URL.
func (s *Server) Exec(_ context.Context, r *runtimeapi.ExecRequest) (*runtimeapi.ExecResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	server, err := s.streamServerForLocked(r.GetContainerId())
	if err != nil {
		return nil, err
	}
	return server.GetExec(r)
}

// Attach implements CRI.
func (s *Server) Attach(_ context.Context, r *runtimeapi.AttachRequest) (*runtimeapi.AttachResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	server, err := s.streamServerForLocked(r.GetContainerId())
	if err != nil {
		return nil, err
	}
	return server.GetAttach(r)
}

// PortForward implements CRI.
func (s *Server) PortForward(_ context.Context, r *runtimeapi.PortForwardRequest) (*runtimeapi.PortForwardResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b, err := s.findSandboxLocked(r.GetPodSandboxId())
	if err != nil {
		return nil, err
	}
	if !b.ready {
		return nil, status.Errorf(codes.Unknown, "cannot forward ports: sandbox %q is not running", b.id)
	}
	server, err := s.streamsLocked()
	if err != nil {
		return nil, status.Error(codes.Unknown, err.Error())
	}
	return server.GetPortForward(r)
}

func (s *Server) runningContainerLocked(id string) (*container, error) {
	c, err := s.findContainerLocked(id)
	if err != nil {
		return nil, err
	}
	if c.process == nil {
		return nil, status.Errorf(codes.Unknown, "cannot connect to container %q: it is in state %s", id, c.state)
	}
	return c, nil
}

// streamRuntime implements streaming.Runtime.
type streamRuntime struct{ s *Server }

func (r streamRuntime) running(id string) (*Process, *runtimeapi.ContainerConfig, error) {
	r.s.mu.Lock()
	defer r.s.mu.Unlock()
	c, err := r.s.runningContainerLocked(id)
	if err != nil {
		return nil, nil, err
	}
	return c.process, c.config, nil
}

// Exec runs a command until it or its container exits. A client disconnect only closes stdin, except that containerd
// 2.4 kills the command if it detects the broken connection.
func (r streamRuntime) Exec(
	ctx context.Context, id string, command []string, in io.Reader, out, errs io.WriteCloser, tty bool,
	sizes <-chan remotecommand.TerminalSize,
) error {
	p, config, err := r.running(id)
	if err != nil {
		return err
	}
	if r.s.options.Exec != nil {
		if result, handled := r.s.options.Exec(ctx, config.GetMetadata().GetName(), slices.Clone(command)); handled {
			writerFunc(out)(result.Stdout)
			writerFunc(errs)(result.Stderr)
			return exitError(int(result.ExitCode))
		}
	}
	if len(command) == 0 {
		return errNoCommand
	}
	if err := checkExecutable(command); err != nil {
		return err
	}
	execCtx, cancel := context.WithCancel(p.ctx())
	defer cancel()
	if r.s.options.Flavor == Containerd24 {
		defer context.AfterFunc(ctx, cancel)()
	}
	sh := &shell{
		process: p, killed: execCtx.Done(), stdout: writerFunc(out), stderr: writerFunc(errs), stdin: noInput(), vars: map[string]string{},
	}
	if tty {
		echo := sh.stdout
		sh.stdout = func(text string) { echo(toCRLF(text)) }
		sh.stderr = sh.stdout
		sh.pty = &terminal{echo: sh.stdout}
		r.s.clients.Go(func() { sh.pty.resize(sizes) })
	}
	if in != nil {
		sh.stdin = newInput()
		stdin, pty := sh.stdin, sh.pty
		r.s.clients.Go(func() {
			defer stdin.close()
			stdin.feed(in, pty, execCtx.Done())
		})
	}
	code := sh.run(command)
	if sh.exiting {
		code = sh.code
	}
	return exitError(code & 0xff)
}

// writerFunc returns a function that writes to a client's stream, which may be nil. Write errors are ignored.
func writerFunc(to io.Writer) func(string) {
	if to == nil {
		return func(string) {}
	}
	var mu sync.Mutex // terminal echo is concurrent with the program's output
	return func(text string) {
		mu.Lock()
		defer mu.Unlock()
		_, _ = io.WriteString(to, text)
	}
}

func exitError(code int) error {
	if code == 0 {
		return nil
	}
	return exec.CodeExitError{Err: fmt.Errorf("command terminated with exit code %d", code), Code: code}
}

// Attach connects a client to a container's main process until the process exits.
func (r streamRuntime) Attach(
	_ context.Context, id string, in io.Reader, out, errs io.WriteCloser, _ bool, sizes <-chan remotecommand.TerminalSize,
) error {
	p, config, err := r.running(id)
	if err != nil {
		return err
	}
	if out != nil {
		defer p.stdout.add(out)()
	}
	if errs != nil {
		defer p.stderr.add(errs)()
	}
	if p.pty != nil && sizes != nil {
		r.s.clients.Go(func() { p.pty.resize(sizes) })
	}
	if in != nil {
		r.s.clients.Go(func() {
			p.stdin.feed(in, p.pty, p.exited)
			if config.GetStdinOnce() {
				p.stdin.close()
			}
		})
	}
	<-p.exited
	return nil
}

// PortForward connects a client to a listening pod port.
func (r streamRuntime) PortForward(ctx context.Context, sandboxID string, port int32, stream io.ReadWriteCloser) error {
	conn, err := r.s.dial(ctx, sandboxID, port)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // copying has finished or failed
	r.s.clients.Go(func() {
		_, _ = io.Copy(conn, stream)
		_ = conn.CloseWrite() // propagates the client's EOF
	})
	_, err = io.Copy(stream, conn)
	if err != nil {
		return fmt.Errorf("cannot forward port %d: %w", port, err)
	}
	return nil
}
