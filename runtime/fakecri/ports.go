package fakecri

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"path"
	"strconv"
	"sync"
)

// Listen listens on a pod port for PortForward connections. The listener is closed when the container exits.
func (p *Process) Listen(port int32) (net.Listener, error) { return p.listen(port) }

// listen backs a sandbox port with an ephemeral loopback port, or with the port itself if the pod has a loopback address.
func (s *Server) listen(b *sandbox, p *Process, port int32) (net.Listener, error) {
	address := "127.0.0.1:0"
	s.mu.Lock()
	if net.ParseIP(b.ip).IsLoopback() {
		address = net.JoinHostPort(b.ip, strconv.Itoa(int(port)))
	}
	s.mu.Unlock()
	l, err := new(net.ListenConfig).Listen(p.ctx(), "tcp", address)
	if err != nil {
		return nil, fmt.Errorf("cannot listen on port %d: %w", port, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, taken := b.ports[port]; taken || !b.ready {
		return nil, errors.Join(fmt.Errorf("cannot listen on port %d: address already in use", port), l.Close())
	}
	if b.ports == nil {
		b.ports = map[int32]string{}
	}
	b.ports[port] = l.Addr().String()
	out := &podListener{Listener: l, release: func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(b.ports, port)
	}}
	context.AfterFunc(p.ctx(), func() { _ = out.Close() }) // the program may have closed it
	return out, nil
}

// podListener releases its sandbox port when it is closed.
type podListener struct {
	net.Listener
	release func()
	once    sync.Once
}

// Close implements net.Listener.
func (l *podListener) Close() error {
	l.once.Do(l.release)
	return l.Listener.Close()
}

// dial connects to a port of a sandbox.
func (s *Server) dial(ctx context.Context, sandboxID string, port int32) (*net.TCPConn, error) {
	s.mu.Lock()
	b, err := s.findSandboxLocked(sandboxID)
	address := ""
	if err == nil {
		address = b.ports[port]
	}
	s.mu.Unlock()
	if err != nil {
		return nil, err
	}
	if address == "" {
		return nil, fmt.Errorf("cannot connect to localhost:%d in sandbox %q: connection refused", port, sandboxID)
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, fmt.Errorf("cannot connect to localhost:%d in sandbox %q: %w", port, sandboxID, err)
	}
	return conn.(*net.TCPConn), nil //nolint:forcetypeassert,errcheck // the network is tcp
}

// runEchoServer implements `nc -ll -p PORT -e cat`, a TCP echo server.
func (sh *shell) runEchoServer(args []string) int {
	if len(args) != 5 || args[0] != "-ll" || args[1] != "-p" || args[3] != "-e" || path.Base(args[4]) != "cat" {
		sh.stderr("nc: the fake shell takes only -ll -p PORT -e cat\n")
		return 2
	}
	port, err := strconv.ParseUint(args[2], 10, 16)
	if err != nil {
		sh.stderr("nc: invalid port\n")
		return 1
	}
	l, err := sh.process.Listen(int32(port))
	if err != nil {
		sh.stderr("nc: " + err.Error() + "\n")
		return 1
	}
	ctx, cancel := context.WithCancel(sh.process.ctx())
	var echoes sync.WaitGroup
	echoes.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
			echoes.Go(func() {
				defer stop()
				_, _ = io.Copy(conn, conn) // until either side closes
				_ = conn.Close()
			})
		}
	})
	code := sh.pause(forever, false)
	cancel() // closes the open connections
	_ = l.Close()
	echoes.Wait()
	return code
}
