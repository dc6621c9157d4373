package fakecri

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// Process is the environment in which a [Program] runs.
type Process struct {
	// Name and Attempt identify the container, and UID, Pod and Namespace its pod.
	Name, UID, Pod, Namespace string
	Attempt                   uint32
	// Command is the container's command and args, or the image's default.
	Command []string
	// Env holds the container's variables.
	Env map[string]string
	// StopSignal is the signal that StopContainer sends, such as TERM. Traps for other signals never run.
	StopSignal string
	// Init reports whether the process is PID 1 of its namespace, and so ignores an unhandled SIGTERM.
	Init bool

	terminated  chan struct{} // closed by the first TERM
	killed      chan struct{} // closed when the container exits for any reason
	exited      chan struct{} // closed by markExitedLocked
	termOnce    sync.Once
	killOnce    sync.Once
	memoryBytes atomic.Int64
	oomKilled   bool // set by the program's own goroutine, read after it returned
	files       *fileSystem
	log         *logFile
	hostname    string
	stdin       *input
	pty         *terminal // nil without a TTY
	stdout      broadcaster
	stderr      broadcaster
	listen      func(port int32) (net.Listener, error)
	dial        func(ctx context.Context, port int32) (*net.TCPConn, error) // connects to a port of the same pod
}

// Terminated is closed when the container has been sent TERM.
func (p *Process) Terminated() <-chan struct{} { return p.terminated }

// Stdout writes to the container's log, line by line, and to the clients that are attached.
func (p *Process) Stdout(text string) {
	if p.pty != nil {
		text = toCRLF(text)
	}
	p.log.write("stdout", text)
	p.stdout.write(text)
}

// Stderr is like [Process.Stdout] for stderr. With a TTY, it writes to stdout.
func (p *Process) Stderr(text string) {
	if p.pty != nil {
		p.Stdout(text)
		return
	}
	p.log.write("stderr", text)
	p.stderr.write(text)
}

// OutOfMemory sets the exit reason to OOMKilled. The program should then return 137.
func (p *Process) OutOfMemory() { p.oomKilled = true }

// SetMemoryUsage sets the reported memory usage.
func (p *Process) SetMemoryUsage(bytes int64) { p.memoryBytes.Store(bytes) }

// Sleep waits for d. It returns false if the container was killed first.
func (p *Process) Sleep(d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-p.killed:
		return false
	}
}

func (p *Process) terminate() { p.termOnce.Do(func() { close(p.terminated) }) }
func (p *Process) kill()      { p.killOnce.Do(func() { close(p.killed) }) }

func (p *Process) ctx() context.Context { return channelContext{p.killed} }

func (s *Server) newProcessLocked(b *sandbox, c *container) (*Process, error) {
	pod := b.config.GetMetadata()
	p := &Process{
		Name:       c.config.GetMetadata().GetName(),
		UID:        pod.GetUid(),
		Pod:        pod.GetName(),
		Namespace:  pod.GetNamespace(),
		Attempt:    c.config.GetMetadata().GetAttempt(),
		Command:    s.commandLocked(c),
		Env:        map[string]string{},
		StopSignal: strings.TrimPrefix(s.stopSignalLocked(c).String(), "SIGNAL_SIG"),
		Init:       c.pidMode() == runtimeapi.NamespaceMode_CONTAINER,
		terminated: make(chan struct{}),
		killed:     make(chan struct{}),
		exited:     make(chan struct{}),
		files:      c.files,
		hostname:   b.config.GetHostname(),
		stdin:      noInput(),
	}
	if c.config.GetStdin() {
		p.stdin = newInput()
	}
	if c.config.GetTty() {
		p.pty = &terminal{echo: p.Stdout}
	}
	p.listen = func(port int32) (net.Listener, error) { return s.listen(b, p, port) }
	p.dial = func(ctx context.Context, port int32) (*net.TCPConn, error) { return s.dial(ctx, b.id, port) }
	for _, env := range c.config.GetEnvs() {
		p.Env[env.GetKey()] = string(env.GetValue())
	}
	p.log = &logFile{}
	if s.options.LogFiles && c.logPath != "" {
		if err := p.log.open(c.logPath); err != nil {
			return nil, status.Errorf(codes.Unknown, "cannot open the log of container %q: %v", c.id, err)
		}
	}
	return p, nil
}

// stopSignalLocked returns a container's stop signal. containerd 1.6 always uses SIGTERM.
func (s *Server) stopSignalLocked(c *container) runtimeapi.Signal {
	if signal := c.config.GetStopSignal(); s.options.Flavor == Containerd24 && signal != runtimeapi.Signal_SIGNAL_RUNTIME_DEFAULT {
		return signal
	}
	return runtimeapi.Signal_SIGNAL_SIGTERM
}

// commandLocked returns the container's command and args, or the image's command if both are empty.
func (s *Server) commandLocked(c *container) []string {
	words := slices.Concat(c.config.GetCommand(), c.config.GetArgs())
	if len(c.config.GetCommand()) > 0 {
		return words
	}
	if i := s.imageByIDLocked(c.imageID); i != nil && len(words) == 0 {
		return i.command
	}
	return words
}

func (s *Server) programLocked(c *container) (Program, error) {
	command := s.commandLocked(c)
	keys := []string{c.config.GetMetadata().GetName(), c.config.GetImage().GetImage()}
	if i := s.imageByIDLocked(c.imageID); i != nil {
		keys = append(keys, i.aliases...)
	}
	if len(command) > 0 {
		keys = append(keys, command[0])
	}
	for _, key := range keys {
		if program, found := s.options.Programs[key]; found {
			return program, nil
		}
	}
	if len(command) == 0 {
		return untilTerminated, nil
	}
	if err := checkExecutable(command); err != nil {
		return nil, status.Errorf(codes.Unknown, "cannot start container %q: %v", c.id, err)
	}
	return interpret, nil
}

// untilTerminated is the default program of an image without a command.
func untilTerminated(ctx context.Context, p *Process) int {
	select {
	case <-p.Terminated():
		return 0
	case <-ctx.Done():
		return killedCode
	}
}

var errNoCommand = errors.New("no command specified")
