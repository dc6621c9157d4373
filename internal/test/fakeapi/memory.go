package fakeapi

import (
	"context"
	"net"
	"sync"
	"syscall"
	"testing"
)

// InMemory is New for a test in a bubble of package testing/synctest, where nothing may wait for a socket. Only clients
// that Config describes come to the server.
func InMemory(tb testing.TB) *Server {
	tb.Helper()
	s := newServer(tb)
	s.address, s.memory = "127.0.0.1:6443", &memory{}
	s.Start()
	tb.Cleanup(s.Stop)
	return s
}

// memory is a network with one server.
type memory struct {
	mu       sync.Mutex
	listener *listener // the newest; nil before there is one
}

func (m *memory) listen() net.Listener {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.listener = &listener{accepted: make(chan net.Conn), closed: make(chan struct{})}
	return m.listener
}

// dial connects to the server. One that does not listen refuses, as a machine does where nobody has the port.
func (m *memory) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	m.mu.Lock()
	l := m.listener
	m.mu.Unlock()
	ours, theirs := net.Pipe()
	select {
	case l.accepted <- theirs:
		return ours, nil
	case <-l.closed:
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// listener implements [net.Listener]. That of package bufconn sets two timers to zero for each connection, by which the
// race detector of Go 1.26 crashes now and then in a bubble.
type listener struct {
	accepted chan net.Conn
	closed   chan struct{}
	once     sync.Once
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.accepted:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (*listener) Addr() net.Addr { return &net.TCPAddr{} }
