package server

import (
	"context"
	"net/http"
)

// ServeHealth serves only /healthz on a TCP address until ctx is done, as the kubelet does for kubeadm and other local
// checkers. report receives listen errors, as for [Endpoint.Serve].
func ServeHealth(ctx context.Context, address string, a Health, report func(error)) error {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", livenessHandler(a))
	mux.HandleFunc("GET /healthz/ping", func(w http.ResponseWriter, _ *http.Request) { writeText(w, "ok") })
	return Endpoint{
		Name: "the health endpoint", Setting: "healthzBindAddress and healthzPort", Address: address, Handler: mux,
		MaxConnections: maxScrapers, WriteTimeout: idleTimeout,
	}.Serve(ctx, report)
}
