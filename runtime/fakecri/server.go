package fakecri

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

const (
	bufconnSize = 1 << 20
	// messageSize is the gRPC message limit of containerd and its clients.
	messageSize = 16 << 20
	// handshakeTimeout limits the HTTP/2 handshake of a new connection.
	handshakeTimeout = 5 * time.Second
	// streamWorkers goroutines serve the calls, so that not every call has to grow a new stack. Further calls get their own goroutines.
	streamWorkers = 4
)

// Server is an in-memory CRI runtime. It is safe for concurrent use.
type Server struct {
	runtimeapi.UnimplementedRuntimeServiceServer
	runtimeapi.UnimplementedImageServiceServer

	options Options
	closed  chan struct{}
	tasks   sync.WaitGroup // container programs and accept loops
	clients sync.WaitGroup // streaming sessions

	mu              sync.Mutex // guards everything below and is never held while anything blocks
	isClosed        bool
	sandboxes       map[string]*sandbox
	containers      map[string]*container
	reservedNames   map[string]string
	images          map[string]*image
	faults          []*Fault
	journal         journal
	events          eventQueue
	idCount         int
	addressCount    int
	lastTime        int64
	ready           readiness
	endpoints       []*endpoint
	streams         *streamServer // started on first use
	bufconnEndpoint *endpoint     // created by the first call of Bufconn

	podSandboxes  podIndex[sandbox]
	podContainers podIndex[container]
}

// endpoint is a listening address, which Resume reopens after a crash.
type endpoint struct {
	listen func() (net.Listener, error)
	// memory is the listener of an endpoint without a socket.
	memory *bufconn.Listener
	server *grpc.Server // nil while crashed
}

// New returns a server. Use [Server.Listen] or [Server.Bufconn] to accept connections.
func New(o Options) *Server {
	if o.Flavor == "" {
		o.Flavor = Containerd24
	}
	if o.AddressPrefix == "" {
		o.AddressPrefix = "10.88"
	}
	o.Programs, o.Latency = maps.Clone(o.Programs), maps.Clone(o.Latency)
	s := &Server{
		options:       o,
		closed:        make(chan struct{}),
		sandboxes:     map[string]*sandbox{},
		containers:    map[string]*container{},
		reservedNames: map[string]string{},
		images:        map[string]*image{},
		journal:       newJournal(),
		ready:         readiness{runtime: true, network: true},

		podSandboxes:  podIndex[sandbox]{},
		podContainers: podIndex[container]{},
	}
	for _, i := range o.Images {
		s.SetImage(i)
	}
	return s
}

// Listen serves on a Unix socket, replacing a stale socket file.
func (s *Server) Listen(path string) error {
	return s.add(&endpoint{listen: func() (net.Listener, error) {
		if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, fmt.Errorf("cannot replace the socket %s: %w", path, err)
		}
		listener, err := new(net.ListenConfig).Listen(channelContext{s.closed}, "unix", path)
		if err != nil {
			return nil, fmt.Errorf("cannot listen on %s: %w", path, err)
		}
		return listener, nil
	}})
}

// Bufconn returns a dialer for grpc.WithContextDialer that connects in memory. The dialer fails while the server is crashed.
func (s *Server) Bufconn() func(context.Context, string) (net.Conn, error) {
	s.mu.Lock()
	e := s.bufconnEndpoint
	if e == nil {
		e = &endpoint{}
		e.listen = func() (net.Listener, error) { return bufconn.Listen(bufconnSize), nil }
		s.bufconnEndpoint = e
	}
	fresh := !slices.Contains(s.endpoints, e)
	s.mu.Unlock()
	if fresh {
		// Without a socket, add fails only if the server is closed. The dialer below then refuses to connect.
		_ = s.add(e)
	}
	return func(ctx context.Context, _ string) (net.Conn, error) {
		s.mu.Lock()
		listener := e.memory
		s.mu.Unlock()
		if listener == nil {
			return nil, errors.New("cannot connect: the fake runtime is down")
		}
		return listener.DialContext(ctx)
	}
}

// Dial returns an in-memory connection, which the caller must close.
func (s *Server) Dial() (*grpc.ClientConn, error) {
	conn, err := grpc.NewClient("passthrough:///fakecri", grpc.WithContextDialer(s.Bufconn()),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(messageSize)))
	if err != nil {
		return nil, fmt.Errorf("cannot connect to the fake runtime: %w", err)
	}
	return conn, nil
}

func (s *Server) add(e *endpoint) error {
	if err := s.open(e); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endpoints = append(s.endpoints, e)
	return nil
}

func (s *Server) open(e *endpoint) error {
	listener, err := e.listen()
	if err != nil {
		return err
	}
	// Handshakes need a timeout, because Stop waits for them. If a client is killed while connecting, another process may
	// hold its connection open.
	server := grpc.NewServer(grpc.MaxRecvMsgSize(messageSize), grpc.MaxSendMsgSize(messageSize),
		grpc.ConnectionTimeout(handshakeTimeout), grpc.NumStreamWorkers(streamWorkers))
	s.Register(server)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isClosed {
		return errors.Join(errors.New("cannot serve: the fake runtime is closed"), listener.Close())
	}
	e.server = server
	if memory, ok := listener.(*bufconn.Listener); ok {
		e.memory = memory
	}
	s.tasks.Go(func() {
		// Serve returns only when the server is stopped.
		_ = server.Serve(listener)
	})
	return nil
}

// Crash simulates killing the runtime's daemon. Connections are dropped, while containers keep running and state is
// preserved.
func (s *Server) Crash() {
	s.mu.Lock()
	var servers []*grpc.Server
	for _, e := range s.endpoints {
		if e.server != nil {
			servers = append(servers, e.server)
		}
		e.server, e.memory = nil, nil
	}
	streams := s.streams
	s.streams = nil
	s.mu.Unlock()
	if streams != nil {
		streams.close()
	}
	for _, server := range servers {
		server.Stop()
	}
}

// Resume serves again after Crash or Reboot.
func (s *Server) Resume() error {
	s.mu.Lock()
	var down []*endpoint
	for _, e := range s.endpoints {
		if e.server == nil {
			down = append(down, e)
		}
	}
	s.mu.Unlock()
	for _, e := range down {
		if err := s.open(e); err != nil {
			return err
		}
	}
	return nil
}

// Reboot simulates a node crash: connections drop and all processes die, without events. Running containers become exited
// (code 255, reason Unknown) and sandboxes become not ready. Call [Server.Resume] next.
func (s *Server) Reboot() {
	s.Crash()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.containers {
		if c.state == runtimeapi.ContainerState_CONTAINER_RUNNING {
			s.markExitedLocked(c, 255, "Unknown")
		}
		c.files = newFileSystem(c.config.GetMounts())
	}
	for _, b := range s.sandboxes {
		b.ready, b.ip = false, ""
	}
	s.events = eventQueue{}
}

// Wipe removes all sandboxes, containers and pulled images, as if the runtime's root directory were lost.
func (s *Server) Wipe() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.containers {
		if c.state == runtimeapi.ContainerState_CONTAINER_RUNNING {
			s.markExitedLocked(c, 255, "Unknown")
		}
	}
	clear(s.sandboxes)
	clear(s.containers)
	clear(s.podSandboxes)
	clear(s.podContainers)
	clear(s.reservedNames)
	for _, i := range s.images {
		i.present = false
	}
}

// Close stops the server and all programs, and waits for their goroutines.
func (s *Server) Close() {
	s.mu.Lock()
	if s.isClosed {
		s.mu.Unlock()
		return
	}
	s.isClosed = true
	close(s.closed)
	s.mu.Unlock()
	// Disconnect clients first, or they would restart the killed containers.
	s.Crash()
	s.mu.Lock()
	for _, c := range s.containers {
		if c.process != nil {
			c.process.kill()
		}
	}
	s.mu.Unlock()
	s.tasks.Wait()
	s.clients.Wait()
}

// channelContext adapts a channel to a context, for programs and delayed calls that outlive their RPC.
type channelContext struct{ closed <-chan struct{} }

func (channelContext) Deadline() (time.Time, bool) { return time.Time{}, false }
func (c channelContext) Done() <-chan struct{}     { return c.closed }
func (channelContext) Value(any) any               { return nil }

// Err implements [context.Context].
func (c channelContext) Err() error {
	select {
	case <-c.closed:
		return context.Canceled
	default:
		return nil
	}
}
