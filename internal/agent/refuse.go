package agent

import (
	"context"
	"path/filepath"

	"golang.org/x/sync/errgroup"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/agent/introspection"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/server"
)

// Refuse answers on the agent's socket why there is no agent, until ctx ends.
// The pods run on without one, which beats a program that starts, fails and is
// started again for ever. ready is called once the socket answers.
func Refuse(ctx context.Context, cfg config.Configuration, version string, why error, ready func()) error {
	listener, err := server.Listen(filepath.Join(cfg.RunDirectory, SocketName), SocketGroup)
	if err != nil {
		return err
	}
	klog.ErrorS(why, "The state cannot be used; the pods are left alone")
	ready()
	r := introspection.NewRefusal(cfg, version, why)
	parts, ctx := errgroup.WithContext(ctx)
	parts.Go(func() error { return server.Serve(ctx, listener, r) })
	if address := cfg.MetricsBindAddress; address != "" {
		parts.Go(func() error { return server.ServeMetrics(ctx, address, r, logMetrics) })
	}
	return parts.Wait()
}

func logMetrics(err error) {
	if err != nil {
		klog.ErrorS(err, "The metrics are on the socket only")
		return
	}
	klog.InfoS("The metrics are served on their address")
}
