package server

import (
	"context"
	"net/http"
)

// ServeMetrics serves only the metrics paths and /healthz on a TCP address until ctx is canceled. report receives
// listen errors, as for [Endpoint.Serve].
func ServeMetrics(ctx context.Context, address string, a Health, report func(error)) error {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", a.Metrics())
	mux.Handle("GET /metrics/probes", a.ProbeMetrics())
	UsageRoutes(mux, a)
	mux.HandleFunc("GET /healthz", livenessHandler(a))
	return Endpoint{
		Name: "the metrics", Setting: "metricsBindAddress", Address: address, Handler: mux,
		MaxConnections: maxScrapers, WriteTimeout: idleTimeout,
	}.Serve(ctx, report)
}

// UsageReporter is an agent that serves container usage. The stub agent that runs when the state file's version is
// unsupported does not implement it.
type UsageReporter interface {
	ServeUsage(w http.ResponseWriter, r *http.Request)
}

// UsageRoutes adds the kubelet's paths for container metrics, if the agent is a UsageReporter.
func UsageRoutes(mux *http.ServeMux, a Health) {
	if reporter, ok := a.(UsageReporter); ok {
		for _, path := range []string{"/metrics/cadvisor", "/metrics/resource", "/metrics/slis", "/stats/summary"} {
			mux.HandleFunc("GET "+path, reporter.ServeUsage)
		}
	}
}
