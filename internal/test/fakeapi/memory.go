package fakeapi

import (
	"context"
	"net"
	"sync"
	"syscall"
	"testing"

	"google.golang.org/grpc/test/bufconn"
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
	listener *bufconn.Listener // nil before the first Start
}

func (m *memoryNetwork) listen() net.Listener {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.listener = bufconn.Listen(64 << 10)
	return m.listener
}

// dial connects to the server, or fails with ECONNREFUSED if it is stopped.
func (m *memoryNetwork) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	m.mu.Lock()
	l := m.listener
	m.mu.Unlock()
	conn, err := l.DialContext(ctx)
	if err != nil && ctx.Err() == nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}
	return conn, err
}
