package kubeapi

import (
	"slices"
	"strings"
)

func firstSegment(path string) string {
	first, _, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	return first
}

func isHealthPath(path string) bool {
	return path == "/healthz" || path == "/livez" || path == "/readyz"
}

// isMetricsPath lists the paths one by one, because the kubelet's other routes include exec.
func isMetricsPath(path string) bool {
	return slices.Contains([]string{
		"/metrics", "/metrics/cadvisor", "/metrics/probes", "/metrics/resource", "/metrics/slis", "/stats/summary",
	}, path)
}

// serveNode serves a health or metrics path of the kubelet.
func (h *handler) serveNode(w *response, q request, path string) error {
	switch {
	case isHealthPath(path):
		path = "/healthz" // the API is ready whenever the sync loop is alive, even without the container runtime
	case !isMetricsPath(path):
		return errNoRoute()
	}
	r := q.Clone(q.Context())
	r.URL.Path, r.URL.RawPath = path, ""
	h.kubelet.ServeHTTP(w, r)
	return nil
}

// proxyNode serves nodes/NAME[:PORT]/proxy/PATH.
func (h *handler) proxyNode(w *response, q request) error {
	q.name, _, _ = strings.Cut(q.name, ":")
	if _, err := h.get(q); err != nil {
		return err
	}
	return h.serveNode(w, q, q.rest)
}
