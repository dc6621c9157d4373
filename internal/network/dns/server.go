package dns

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/net/netutil"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host"
)

const (
	// maxConnections limits open TCP connections. Further ones wait in the listen queue.
	maxConnections = 64
	// tcpTimeout limits the wait for a query, and for a client to accept a reply.
	tcpTimeout = 5 * time.Second
	// errorPause delays the next read after an error, such as a lack of file descriptors.
	errorPause = 100 * time.Millisecond
)

// Server answers queries over UDP and TCP. It does not use dns.Server, which wakes every two seconds, starts
// a goroutine for every packet without a limit, and so loses the order of queries that searchTracker needs.
type Server struct {
	handler handler
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// Serve answers on the sockets until ctx ends or Close is called, and then closes them.
func Serve(ctx context.Context, udp *net.UDPConn, tcp net.Listener, zone *Zone, resolvers *Resolvers) *Server {
	s := &Server{handler: handler{forwarder: forwarder{resolvers: resolvers}, forwardSemaphore: make(chan struct{}, maxForwards)}}
	s.SetZone(zone)
	ctx, s.cancel = context.WithCancel(ctx)
	tcp = netutil.LimitListener(tcp, maxConnections)
	s.running.Go(func() { s.serveUDP(ctx, udp) })
	s.running.Go(func() { s.serveTCP(ctx, tcp) })
	s.running.Go(func() {
		<-ctx.Done()
		_, _ = udp.Close(), tcp.Close()
	})
	return s
}

// SetZone replaces the records.
func (s *Server) SetZone(z *Zone) { s.handler.zone.Store(z) }

// Close abandons pending queries and waits for the server's goroutines.
func (s *Server) Close() {
	s.cancel()
	s.running.Wait()
}

func (s *Server) serveUDP(ctx context.Context, conn *net.UDPConn) {
	for buffer := make([]byte, maxUDPSize); ctx.Err() == nil; {
		n, from, err := conn.ReadFromUDPAddrPort(buffer)
		if err != nil {
			sleepAfterError(ctx, err)
			continue
		}
		if from.Port() != 0 {
			s.handler.handle(ctx, buffer[:n], client{udpPort: from.Port(), pending: &s.running, send: func(wire []byte) {
				_, _ = conn.WriteToUDPAddrPort(wire, from) // the client retries
			}})
		}
	}
}

func (s *Server) serveTCP(ctx context.Context, listener net.Listener) {
	for ctx.Err() == nil {
		conn, err := listener.Accept()
		if err != nil {
			sleepAfterError(ctx, err)
			continue
		}
		s.running.Go(func() { s.serveConnection(ctx, &dns.Conn{Conn: conn}) })
	}
}

func (s *Server) serveConnection(ctx context.Context, conn *dns.Conn) {
	hangUp := func() { _ = conn.Close() }
	defer hangUp()
	defer context.AfterFunc(ctx, hangUp)()
	var pending sync.WaitGroup
	defer pending.Wait()
	c := client{pending: &pending, send: func(wire []byte) {
		_ = conn.SetWriteDeadline(time.Now().Add(tcpTimeout))
		if _, err := conn.Write(wire); err != nil {
			hangUp()
		}
	}}
	for {
		_ = conn.SetReadDeadline(time.Now().Add(tcpTimeout))
		wire, err := conn.ReadMsgHeader(nil)
		if err != nil {
			return
		}
		s.handler.handle(ctx, wire, c)
	}
}

func sleepAfterError(ctx context.Context, err error) {
	if !errors.Is(err, net.ErrClosed) {
		klog.V(2).InfoS("Cannot receive a DNS query", "err", err)
	}
	host.Sleep(ctx, errorPause)
}
