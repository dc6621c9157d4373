package server

import (
	"context"
	"net/http"
)

// ServeMetrics answers the metrics paths and /healthz, and nothing else, on a TCP address
// until ctx ends. While the address cannot be had, tell hears why, as for [Endpoint.Serve].
func ServeMetrics(ctx context.Context, address string, a Health, tell func(error)) error {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", a.Metrics())
	mux.Handle("GET /metrics/probes", a.ProbeMetrics())
	UsageRoutes(mux, a)
	mux.HandleFunc("GET /healthz", live(a))
	return Endpoint{
		Name: "the metrics", Setting: "metricsBindAddress", Address: address, Handler: mux,
		MaxConnections: maxScrapers, AnswerTimeout: idleTimeout,
	}.Serve(ctx, tell)
}

// UsageReporter is an agent that measures its containers. One that has refused its state file does not.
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
