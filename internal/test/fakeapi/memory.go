package fakeapi

import (
	"context"
	"net"
	"sync"
	"syscall"
	"testing"
)

// InMemory is New for a testing/synctest bubble, where goroutines must not block on sockets. Only clients created from
// Config can connect.
func InMemory(tb testing.TB) *Server {
	tb.Helper()
	s := newServer(tb)
	s.address, s.memory = "127.0.0.1:6443", &memoryNetwork{}
	s.Start()
	tb.Cleanup(s.Stop)
	return s
}

// memoryNetwork is an in-memory network with one server.
type memoryNetwork struct {
	mu       sync.Mutex
	listener *listener // nil before the first Start
}

func (m *memoryNetwork) listen() net.Listener {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.listener = &listener{accepted: make(chan net.Conn), closed: make(chan struct{})}
	return m.listener
}

// dial connects to the server, or fails with ECONNREFUSED if it is stopped.
func (m *memoryNetwork) dial(ctx context.Context, _, _ string) (net.Conn, error) {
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

// listener implements [net.Listener]. bufconn is avoided because its zero-duration timers sometimes crash Go 1.26's
// race detector in a bubble.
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
