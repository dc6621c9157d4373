package server

import (
	"net/http"
	"strings"

	"nodelet.dev/nodelet/internal/apis/agentapi"
)

// Handler returns the handler for all endpoints of the socket.
func Handler(a Agent) http.Handler {
	mux := http.NewServeMux()
	reportRoutes(mux, a)
	mux.HandleFunc("GET /logHistory", logHistory(a))
	streamRoutes(mux, a)
	commandRoutes(mux, a)
	storageRoutes(mux, a)
	workloadRoutes(mux, a)
	inspectionRoutes(mux, a.Inspection())
	credentialRoutes(mux, a)
	return mux
}

// UnavailableHandler is [Handler] for an agent that manages no pods. It serves the reports, and answers every other request with 503
// and the cause.
func UnavailableHandler(r Reporter, cause error) http.Handler {
	mux := http.NewServeMux()
	reportRoutes(mux, r)
	refusal := agentapi.NewStatusError(http.StatusServiceUnavailable, "the agent is not managing pods: %v", cause)
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { writeError(w, refusal) })
	return mux
}

// KubeletRoutes registers the kubelet-compatible endpoints: health, pods, logs, metrics and streaming. None of them
// changes the desired state.
func KubeletRoutes(mux *http.ServeMux, a Kubelet) {
	kubeletReportRoutes(mux, a, a)
	streamRoutes(mux, a)
}

func kubeletReportRoutes(mux *http.ServeMux, health Health, queries PodQueries) {
	mux.HandleFunc("GET /healthz", livenessHandler(health))
	mux.HandleFunc("GET /healthz/syncloop", livenessHandler(health))
	mux.HandleFunc("GET /healthz/ping", func(w http.ResponseWriter, _ *http.Request) { writeText(w, "ok") })
	mux.HandleFunc("GET /pods", func(w http.ResponseWriter, r *http.Request) { WriteJSON(w, queries.Pods(r.Context())) })
	mux.Handle("GET /metrics", health.Metrics())
	mux.Handle("GET /metrics/probes", health.ProbeMetrics())
}

// reportRoutes registers the endpoints that every agent answers.
func reportRoutes(mux *http.ServeMux, a Reporter) {
	kubeletReportRoutes(mux, a, a)
	UsageRoutes(mux, a)
	mux.HandleFunc("GET /livez", livenessHandler(a))
	mux.HandleFunc("GET /readyz", readinessHandler(a))
	mux.HandleFunc("GET /events", listEvents(a))
	mux.HandleFunc("GET /status", func(w http.ResponseWriter, r *http.Request) { WriteJSON(w, a.Status(r.Context())) })
	mux.HandleFunc("GET /sidecarsets", func(w http.ResponseWriter, _ *http.Request) { WriteJSON(w, a.SidecarSets()) })
	mux.HandleFunc("GET /services", func(w http.ResponseWriter, _ *http.Request) { WriteJSON(w, a.Services()) })
	debugHandlers(mux, a.Debug())
}

// FirstSegment returns the first segment of a request's path.
func FirstSegment(path string) string {
	first, _, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	return first
}
