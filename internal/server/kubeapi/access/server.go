package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"

	clientcmdv1 "k8s.io/client-go/tools/clientcmd/api/v1"
	"k8s.io/klog/v2"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/server"
	"nodelet.dev/nodelet/internal/store"
)

const (
	// defaultAddress has the usual port of an API server.
	defaultAddress = "127.0.0.1:6443"
	// maxConnections applies separately to administrators and to view credentials.
	maxConnections                        = 128
	storedSettings store.Value[*settings] = "kubeAPI"
)

// settings are stored while the API is enabled.
type settings struct {
	Address   netip.AddrPort `json:"address"`
	Authority keyPair        `json:"authority"`
}

// Options are the dependencies of a Server.
type Options struct {
	Store    *store.Store
	NodeName string
	// HostIPs returns the node's addresses. Clients use the first when the listener has a wildcard address.
	HostIPs func() []string
	// NewHandler returns the API. Its context is canceled when the listener closes.
	NewHandler func(context.Context) http.Handler
	// Report receives the reason why an enabled listener cannot serve, and nil once it can.
	Report func(error)
}

// Server runs the listener for kubeconfig users, which can be enabled and disabled at run time.
type Server struct {
	health
	o Options

	mu        sync.Mutex
	baseCtx   context.Context //nolint:containedctx // listeners outlive the requests that enable them
	stop      func()          // closes the listener and waits for it
	listening atomic.Bool
	address   atomic.Pointer[string]
}

// Open returns a Server that runs until ctx is done. It starts serving if the API was enabled before the restart. The
// caller must close it.
func Open(ctx context.Context, o Options) *Server {
	srv := &Server{o: o, baseCtx: ctx, stop: func() {}}
	srv.o.Report = srv.trackErrors(o.Report)
	if s, err := srv.load(); err != nil {
		srv.o.Report(err)
	} else if s != nil {
		srv.start(*s, nil)
	}
	return srv
}

// Close closes the listener and its connections. The API stays enabled across agent restarts.
func (srv *Server) Close() {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	srv.stop()
}

// Enable starts the listener and returns a kubeconfig with a new credential. An empty address keeps the current one,
// and port 0 picks a free port.
func (srv *Server) Enable(address string, view bool) (*clientcmdv1.Config, error) {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	old, err := srv.load()
	if err != nil {
		return nil, err
	}
	var s settings
	if old != nil {
		s, address = *old, cmp.Or(address, old.Address.String())
	} else if s.Authority, err = newAuthority(); err != nil {
		return nil, err
	}
	if s.Address, err = netip.ParseAddrPort(cmp.Or(address, defaultAddress)); err != nil {
		return nil, agentapi.NewStatusError(http.StatusBadRequest, "--address %q: must be an IP address and a port, such as %s",
			address, defaultAddress)
	}
	if old == nil || old.Address != s.Address || !srv.listening.Load() {
		srv.stop() // the new address may overlap the old one
		if err := srv.listen(&s); err != nil {
			if old != nil {
				srv.start(*old, nil)
			}
			return nil, err
		}
	}
	return srv.kubeconfig(s, view)
}

// Disable closes the listener and its connections, and revokes all credentials.
func (srv *Server) Disable() error {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	srv.stop()
	if err := storedSettings.Delete(srv.o.Store); err != nil {
		return fmt.Errorf("the listener is closed, but the credentials are not revoked: %w", err)
	}
	srv.lastErr.Store(nil)
	klog.InfoS("Revoked all kubeconfig credentials of the Kubernetes API, and closed its listener")
	return nil
}

// Address returns the address of the listener, or "" if the API is disabled.
func (srv *Server) Address() string {
	return ptr.Deref(srv.address.Load(), "")
}

// load returns nil if the API is disabled.
func (srv *Server) load() (*settings, error) {
	s, err := storedSettings.Load(srv.o.Store)
	if errors.Is(err, store.ErrUndecodable) {
		return nil, fmt.Errorf("cannot read the stored credentials of the Kubernetes API: %w; reset them with nodelet kubeconfig --disable", err)
	}
	return s, err
}

// listen binds the address of s, stores s with the actual port, and serves.
func (srv *Server) listen(s *settings) error {
	l, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(s.Address))
	if err != nil {
		return agentapi.NewStatusError(http.StatusConflict, "%v; choose another address with --address", err)
	}
	s.Address = netip.AddrPortFrom(s.Address.Addr(), netip.MustParseAddrPort(l.Addr().String()).Port())
	if err := storedSettings.Save(srv.o.Store, s); err != nil {
		return errors.Join(err, l.Close())
	}
	srv.start(*s, l)
	return nil
}

// start serves on l or, if that is nil, on the address of s as soon as it is free.
func (srv *Server) start(s settings, l net.Listener) {
	ctx, cancel := context.WithCancel(srv.baseCtx)
	var served sync.WaitGroup
	srv.stop = func() { cancel(); served.Wait(); srv.address.Store(nil) }
	srv.address.Store(new(s.Address.String()))
	srv.lastErr.Store(nil)
	srv.listening.Store(true)
	served.Go(func() {
		defer srv.listening.Store(false)
		defer cancel()
		if err := srv.serve(ctx, s, l); err != nil {
			srv.o.Report(err)
		}
	})
}

func (srv *Server) serve(ctx context.Context, s settings, l net.Listener) error {
	if l != nil {
		defer func() { _ = l.Close() }()
	}
	config, err := mutualTLS(s.Authority, func() string { return srv.host(s) })
	if err != nil {
		return err
	}
	return server.Endpoint{
		Name: "the Kubernetes API", Setting: "nodelet kubeconfig --address", Address: s.Address.String(), Listener: l, TLS: config,
		Handler: authenticate(srv.o.NewHandler(ctx)), Limit: limitConnections(maxConnections, nil),
	}.Serve(ctx, func(err error) {
		srv.listening.Store(err == nil)
		srv.o.Report(err)
	})
}

// host returns the IP address at which clients reach the listener.
func (srv *Server) host(s settings) string {
	if s.Address.Addr().IsUnspecified() {
		return cmp.Or(cmp.Or(srv.o.HostIPs()...), "127.0.0.1")
	}
	return s.Address.Addr().WithZone("").String()
}
