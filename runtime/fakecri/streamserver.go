package fakecri

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"sync"
	"time"

	"k8s.io/cri-streaming/pkg/streaming"
)

// Limits of the stream server.
const (
	// creationTimeout is how long a client may take to open its streams; Close waits for it.
	creationTimeout = 10 * time.Second
	requestTimeout  = 10 * time.Second
)

// streamServer serves exec, attach and port-forward on a loopback port, with the same library as containerd.
type streamServer struct {
	streaming.Server
	http    *http.Server
	clients *sync.WaitGroup // points to Server.clients

	mu     sync.Mutex // guards the fields below
	closed bool
	conns  map[*streamConn]bool
}

// streamsLocked returns the streaming server. It is started lazily, because most tests do not need it.
func (s *Server) streamsLocked() (*streamServer, error) {
	if s.isClosed {
		return nil, errors.New("cannot serve streams: the fake runtime is closed")
	}
	if s.streams != nil {
		return s.streams, nil
	}
	l, err := new(net.ListenConfig).Listen(channelContext{s.closed}, "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("cannot listen for streams: %w", err)
	}
	config := streaming.DefaultConfig
	config.BaseURL = &url.URL{Scheme: "http", Host: l.Addr().String()}
	config.StreamCreationTimeout = creationTimeout
	handler, err := streaming.NewServer(config, streamRuntime{s})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("cannot serve streams: %w", err), l.Close())
	}
	t := &streamServer{Server: handler, clients: &s.clients, conns: map[*streamConn]bool{}}
	t.http = &http.Server{
		Handler: http.HandlerFunc(t.serve), ReadHeaderTimeout: requestTimeout,
		BaseContext: func(net.Listener) context.Context { return channelContext{s.closed} },
	}
	s.streams = t
	s.tasks.Go(func() { _ = t.http.Serve(streamListener{l, t}) }) // returns when the server is closed
	return t, nil
}

// serve tracks a request, so that Server.Close can wait for it.
func (s *streamServer) serve(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return
	}
	s.clients.Add(1)
	s.mu.Unlock()
	defer s.clients.Done()
	s.ServeHTTP(w, r)
}

// close drops all connections, including hijacked connections. Exec processes keep running.
func (s *streamServer) close() {
	s.mu.Lock()
	s.closed = true
	var conns []*streamConn
	for conn := range s.conns {
		conns = append(conns, conn)
	}
	s.mu.Unlock()
	_ = s.http.Close() // closing an open listener does not fail
	for _, conn := range conns {
		_ = conn.Close() // it may already be closed
	}
}

// streamListener tracks accepted connections.
type streamListener struct {
	net.Listener
	server *streamServer
}

// Accept implements net.Listener.
func (l streamListener) Accept() (net.Conn, error) {
	accepted, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	conn := &streamConn{Conn: accepted, server: l.server}
	l.server.mu.Lock()
	defer l.server.mu.Unlock()
	if l.server.closed {
		return nil, errors.Join(net.ErrClosed, accepted.Close())
	}
	l.server.conns[conn] = true
	return conn, nil
}

type streamConn struct {
	net.Conn
	server *streamServer
}

// Close implements net.Conn.
func (c *streamConn) Close() error {
	c.server.mu.Lock()
	delete(c.server.conns, c)
	c.server.mu.Unlock()
	return c.Conn.Close()
}
