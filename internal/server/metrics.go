package server

import (
	"context"
	"net/http"
)

// ServeMetrics answers /metrics, /metrics/probes and /healthz, and nothing else, on a TCP address
// until ctx ends. While the address cannot be had, tell hears why, as for [Endpoint.Serve].
func ServeMetrics(ctx context.Context, address string, a Health, tell func(error)) error {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", a.Metrics())
	mux.Handle("GET /metrics/probes", a.ProbeMetrics())
	mux.HandleFunc("GET /healthz", live(a))
	return Endpoint{
		Name: "the metrics", Setting: "metricsBindAddress", Address: address, Handler: mux,
		MaxConnections: maxScrapers, AnswerTimeout: idleTimeout,
	}.Serve(ctx, tell)
}
