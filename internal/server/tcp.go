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

// listenRetryPeriod is the retry interval after a failure to listen.
const listenRetryPeriod = 5 * time.Second

// Endpoint is a handler on a TCP address.
type Endpoint struct {
	// Name describes the endpoint in errors, and Setting is the configuration field of its address.
	Name, Setting string
	Address       string
	// Network is "tcp" if empty.
	Network string
	// Listener, if set, is already bound to Address.
	Listener net.Listener
	Handler  http.Handler
	// TLS is nil for plain HTTP.
	TLS *tls.Config
	// MaxConnections limits concurrent connections. Further clients wait.
	MaxConnections int
	// Limit, if set, wraps the listener in place of MaxConnections.
	Limit func(net.Listener) net.Listener
	// WriteTimeout limits the time to write a response. Zero means no limit.
	WriteTimeout time.Duration
}

// Serve serves until ctx is canceled. It retries if it cannot listen, because a busy port must not keep pods from
// running. report receives the first listen error, and nil once a retry succeeds.
func (e Endpoint) Serve(ctx context.Context, report func(error)) error {
	l, err := e.Listener, error(nil)
	if l == nil {
		l, err = e.listen(ctx)
	}
	if err != nil {
		report(fmt.Errorf("cannot serve %s on %s (%s): %w; retrying every %s", e.Name, e.Address, e.Setting, err, listenRetryPeriod))
		if l = e.retryListen(ctx); l == nil {
			return nil
		}
		report(nil)
	}
	if e.Limit != nil {
		l = e.Limit(l)
	} else {
		l = netutil.LimitListener(l, e.MaxConnections)
	}
	if e.TLS != nil {
		l = tls.NewListener(l, e.TLS)
	}
	return serve(ctx, l, e.Handler, e.WriteTimeout)
}

// retryListen retries until it can listen. It returns nil if ctx is canceled.
func (e Endpoint) retryListen(ctx context.Context) net.Listener {
	tick := time.NewTicker(listenRetryPeriod)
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

// errorLog forwards the log of an [http.Server] to klog. TLS handshake errors, as caused by port scanners, are logged
// only at V(2).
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
