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

// ServeStartupError runs in place of an agent that cannot start, and serves the error on its socket until ctx is done. This avoids
// a crash loop; the pods keep running. It calls ready once the socket is listening.
func ServeStartupError(ctx context.Context, cfg config.Configuration, version string, cause error, ready func()) error {
	listener, err := server.Listen(filepath.Join(cfg.RunDirectory, SocketName), SocketGroup)
	if err != nil {
		return err
	}
	klog.ErrorS(cause, "Cannot use the state file; running pods are left untouched")
	ready()
	r := introspection.NewStubAgent(cfg, version, cause)
	tasks, ctx := errgroup.WithContext(ctx)
	tasks.Go(func() error { return server.Serve(ctx, listener, server.UnavailableHandler(r, cause)) })
	if address := cfg.MetricsBindAddress; address != "" {
		tasks.Go(func() error { return server.ServeMetrics(ctx, address, r, logMetricsListener) })
	}
	return tasks.Wait()
}

func logMetricsListener(err error) {
	if err != nil {
		klog.ErrorS(err, "Cannot listen on metricsBindAddress; metrics are served only on the agent's socket")
		return
	}
	klog.InfoS("Serving metrics on metricsBindAddress")
}
