package kubeapi

import (
	"net/http"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/server"
)

func isHealthPath(path string) bool {
	return path == "/healthz" || path == "/livez" || path == "/readyz"
}

// isMetricsPath lists the paths one by one, because the kubelet's other routes include exec.
func isMetricsPath(path string) bool {
	return slices.Contains([]string{
		"/metrics", "/metrics/cadvisor", "/metrics/probes", "/metrics/resource", "/metrics/slis", "/stats/summary",
	}, path)
}

func isPodsPath(path string) bool { return path == "/pods" || path == "/pods/" }

// nodeSubresources returns the subresources of the Node, any of which grants access to a path of the kubelet.
func nodeSubresources(path string) []string {
	switch {
	case isPodsPath(path):
		return []string{"pods", "proxy"}
	case isMetricsPath(path):
		return []string{server.FirstSegment(path)}
	}
	return nil
}

// servePods serves the kubelet's pod list. It has the same pods as the API, without what that omits.
func (h *handler) servePods(w *response, q request) error {
	st, err := h.currentState(q, false)
	if err != nil {
		return err
	}
	list := corev1.PodList{APIVersion: "v1", Kind: "PodList", Items: []corev1.Pod{}}
	for _, p := range objects.OfType[*corev1.Pod](st.list(apis.KindPod)) {
		list.Items = append(list.Items, *p)
	}
	writeJSON(w, http.StatusOK, &list)
	return nil
}

// serveNode serves the kubelet's pod list, or one of its health and metrics paths.
func (h *handler) serveNode(w *response, q request, path string) error {
	switch {
	case isPodsPath(path):
		return h.servePods(w, q)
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
