package plugins

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"
	"k8s.io/klog/v2"
	registerapi "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/backoff"
)

const (
	callTimeout    = 10 * time.Second
	handlerTimeout = 2 * time.Minute
	maxReplyBytes  = 16 << 10
	// The delay between attempts doubles from initialRetryDelay to maxRetryDelay.
	initialRetryDelay = 100 * time.Millisecond
	maxRetryDelay     = 2 * time.Minute
)

// errNotListening is the state of a stale socket, and briefly of a new one.
var errNotListening = errors.New("no process accepts connections")

// serve keeps the plug-in of one socket registered until ctx is done.
func (w Watcher) serve(ctx context.Context, path string) {
	report := host.OnNewError(w.OnError)
	for attempt := 1; ; attempt++ {
		began := time.Now()
		switch err := w.session(ctx, path); {
		case ctx.Err() != nil:
			return
		case errors.Is(err, errNotListening):
			klog.V(2).InfoS("Skipping a plug-in socket", "socket", path, "err", err)
		case err != nil:
			report(fmt.Errorf("cannot register the plug-in at %s: %w", path, err))
		case time.Since(began) > maxRetryDelay:
			attempt = 1
			report(nil)
		}
		if !host.Sleep(ctx, backoff.Delay(attempt, initialRetryDelay, maxRetryDelay)) {
			return
		}
	}
}

// session registers a plug-in and returns nil once it is gone. The connection stays open, because a killed plug-in
// leaves its socket behind.
func (w Watcher) session(ctx context.Context, path string) error {
	conn, err := NewClient(DialUnix, path, grpc.WithIdleTimeout(0), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxReplyBytes)))
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // nothing is in flight
	client := registerapi.NewRegistrationClient(conn)
	callCtx, cancel := context.WithTimeout(ctx, callTimeout)
	info, err := client.GetInfo(callCtx, &registerapi.InfoRequest{})
	cancel()
	if status.Code(err) == codes.Unavailable && strings.Contains(err.Error(), "connection refused") {
		return errNotListening
	}
	if err != nil {
		return fmt.Errorf("GetInfo failed: %w", err)
	}
	deregister, err := w.register(ctx, info, path)
	result := &registerapi.RegistrationStatus{PluginRegistered: err == nil}
	if err == nil {
		defer deregister()
	} else {
		result.Error = err.Error()
	}
	callCtx, cancel = context.WithTimeout(ctx, callTimeout)
	_, notifyErr := client.NotifyRegistrationStatus(callCtx, result)
	cancel()
	if err != nil { // node-driver-registrar exits on a refusal without replying
		return err
	}
	if notifyErr != nil {
		return fmt.Errorf("NotifyRegistrationStatus failed: %w", notifyErr)
	}
	klog.InfoS("Registered a plug-in", "type", info.GetType(), "name", info.GetName(), "socket", path)
	if conn.WaitForStateChange(ctx, connectivity.Ready) {
		klog.InfoS("A plug-in disconnected", "type", info.GetType(), "name", info.GetName())
	}
	return nil
}

func (w Watcher) register(ctx context.Context, info *registerapi.PluginInfo, path string) (deregister func(), err error) {
	p := Plugin{
		Name: info.GetName(), Endpoint: strings.TrimPrefix(cmp.Or(info.GetEndpoint(), path), "unix://"), Versions: info.GetSupportedVersions(),
	}
	handler := w.Handlers[info.GetType()]
	switch {
	case handler == nil:
		return nil, fmt.Errorf("plug-in %.256q has type %.64q; nodelet supports only %s",
			p.Name, info.GetType(), strings.Join(slices.Sorted(maps.Keys(w.Handlers)), " and "))
	case p.Name == "":
		return nil, errors.New("the plug-in reported no name")
	case !filepath.IsAbs(p.Endpoint):
		return nil, fmt.Errorf("plug-in %.256q: endpoint %.256q must be the absolute path of a socket", p.Name, p.Endpoint)
	}
	ctx, cancel := context.WithTimeout(ctx, handlerTimeout)
	defer cancel()
	return handler(ctx, p)
}
