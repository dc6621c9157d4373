package server

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"time"

	"golang.org/x/net/netutil"
	"k8s.io/klog/v2"
)

// listenAgain is how long to wait before an address that could not be had is
// tried again.
const listenAgain = 5 * time.Second

// Endpoint is a handler on a TCP address.
type Endpoint struct {
	// Name is what is served, and Setting where the address is configured, both for errors.
	Name, Setting string
	Address       string
	// Network is "tcp" if empty.
	Network string
	// Listener, if set, is already bound to Address.
	Listener net.Listener
	Handler  http.Handler
	// TLS is nil for plain HTTP.
	TLS *tls.Config
	// MaxConnections is how many clients are served at once. More wait.
	MaxConnections int
	// Limit, if set, wraps the listener in place of MaxConnections.
	Limit func(net.Listener) net.Listener
	// AnswerTimeout is how long an answer may take; zero means for ever.
	AnswerTimeout time.Duration
}

// Serve answers until ctx ends. While the address cannot be had, it tries again and again: pods
// do not wait for those who watch them. tell hears why when that begins, and nil
// when the address is there after all.
func (e Endpoint) Serve(ctx context.Context, tell func(error)) error {
	l, err := e.Listener, error(nil)
	if l == nil {
		l, err = e.listen(ctx)
	}
	if err != nil {
		tell(fmt.Errorf("cannot serve %s on %s (%s): %w; it is tried again every %s", e.Name, e.Address, e.Setting, err, listenAgain))
		if l = e.keepListening(ctx); l == nil {
			return nil
		}
		tell(nil)
	}
	if e.Limit != nil {
		l = e.Limit(l)
	} else {
		l = netutil.LimitListener(l, e.MaxConnections)
	}
	if e.TLS != nil {
		l = tls.NewListener(l, e.TLS)
	}
	return serve(ctx, l, e.Handler, e.AnswerTimeout)
}

// keepListening returns nil when ctx ended first.
func (e Endpoint) keepListening(ctx context.Context) net.Listener {
	tick := time.NewTicker(listenAgain)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		if l, err := e.listen(ctx); err == nil {
			return l
		}
	}
}

func (e Endpoint) listen(ctx context.Context) (net.Listener, error) {
	var c net.ListenConfig
	return c.Listen(ctx, cmp.Or(e.Network, "tcp"), e.Address)
}

// errorLog takes what an [http.Server] has to say. A client that gives up while it connects, such as
// a port scanner, is no fault of the node.
type errorLog struct{}

// Write implements [io.Writer].
func (errorLog) Write(line []byte) (int, error) {
	text := string(bytes.TrimSpace(line))
	if bytes.Contains(line, []byte("TLS handshake error")) {
		klog.V(2).InfoS("Cannot serve a client", "err", text)
	} else {
		klog.ErrorS(errors.New(text), "Cannot serve a client")
	}
	return len(line), nil
}

func newErrorLog() *log.Logger { return log.New(errorLog{}, "", 0) }
