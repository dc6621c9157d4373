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

// Options are the dependencies of a Gate.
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

// Gate runs the listener for kubeconfig users, which can be enabled and disabled at run time.
type Gate struct {
	health
	o Options

	mu        sync.Mutex
	baseCtx   context.Context //nolint:containedctx // listeners outlive the requests that enable them
	stop      func()          // closes the listener and waits for it
	listening atomic.Bool
	address   atomic.Pointer[string]
}

// Open returns a Gate that runs until ctx is done. It starts serving if the API was enabled before the restart. The
// caller must close it.
func Open(ctx context.Context, o Options) *Gate {
	g := &Gate{o: o, baseCtx: ctx, stop: func() {}}
	g.o.Report = g.trackErrors(o.Report)
	if s, err := g.load(); err != nil {
		g.o.Report(err)
	} else if s != nil {
		g.start(*s, nil)
	}
	return g
}

// Close closes the listener and its connections. The API stays enabled across agent restarts.
func (g *Gate) Close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.stop()
}

// Enable starts the listener and returns a kubeconfig with a new credential. An empty address keeps the current one,
// and port 0 picks a free port.
func (g *Gate) Enable(address string, view bool) (*clientcmdv1.Config, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	old, err := g.load()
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
	if old == nil || old.Address != s.Address || !g.listening.Load() {
		g.stop() // the new address may overlap the old one
		if err := g.listen(&s); err != nil {
			if old != nil {
				g.start(*old, nil)
			}
			return nil, err
		}
	}
	return g.kubeconfig(s, view)
}

// Disable closes the listener and its connections, and revokes all credentials.
func (g *Gate) Disable() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.stop()
	if err := storedSettings.Delete(g.o.Store); err != nil {
		return fmt.Errorf("the listener is closed, but the credentials are not revoked: %w", err)
	}
	g.lastErr.Store(nil)
	klog.InfoS("Revoked all kubeconfig credentials of the Kubernetes API, and closed its listener")
	return nil
}

// Address returns the address of the listener, or "" if the API is disabled.
func (g *Gate) Address() string {
	return ptr.Deref(g.address.Load(), "")
}

// load returns nil if the API is disabled.
func (g *Gate) load() (*settings, error) {
	s, err := storedSettings.Load(g.o.Store)
	if errors.Is(err, store.ErrUndecodable) {
		return nil, fmt.Errorf("cannot read the stored credentials of the Kubernetes API: %w; reset them with nodelet kubeconfig --disable", err)
	}
	return s, err
}

// listen binds the address of s, stores s with the actual port, and serves.
func (g *Gate) listen(s *settings) error {
	l, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(s.Address))
	if err != nil {
		return agentapi.NewStatusError(http.StatusConflict, "%v; choose another address with --address", err)
	}
	s.Address = netip.AddrPortFrom(s.Address.Addr(), netip.MustParseAddrPort(l.Addr().String()).Port())
	if err := storedSettings.Save(g.o.Store, s); err != nil {
		return errors.Join(err, l.Close())
	}
	g.start(*s, l)
	return nil
}

// start serves on l or, if that is nil, on the address of s as soon as it is free.
func (g *Gate) start(s settings, l net.Listener) {
	ctx, cancel := context.WithCancel(g.baseCtx)
	var served sync.WaitGroup
	g.stop = func() { cancel(); served.Wait(); g.address.Store(nil) }
	g.address.Store(new(s.Address.String()))
	g.lastErr.Store(nil)
	g.listening.Store(true)
	served.Go(func() {
		defer g.listening.Store(false)
		defer cancel()
		if err := g.serve(ctx, s, l); err != nil {
			g.o.Report(err)
		}
	})
}

func (g *Gate) serve(ctx context.Context, s settings, l net.Listener) error {
	if l != nil {
		defer func() { _ = l.Close() }()
	}
	config, err := mutualTLS(s.Authority, func() string { return g.host(s) })
	if err != nil {
		return err
	}
	return server.Endpoint{
		Name: "the Kubernetes API", Setting: "nodelet kubeconfig --address", Address: s.Address.String(), Listener: l, TLS: config,
		Handler: authenticate(g.o.NewHandler(ctx)), Limit: limitConnections(maxConnections, nil),
	}.Serve(ctx, func(err error) {
		g.listening.Store(err == nil)
		g.o.Report(err)
	})
}

// host returns the IP address at which clients reach the listener.
func (g *Gate) host(s settings) string {
	if s.Address.Addr().IsUnspecified() {
		return cmp.Or(cmp.Or(g.o.HostIPs()...), "127.0.0.1")
	}
	return s.Address.Addr().WithZone("").String()
}
