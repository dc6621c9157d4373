package kubeletapi

import (
	"net/http"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/telemetry/metrics"
)

// sliHandler serves the results of the checks behind /healthz. Each scrape runs them.
func sliHandler(live func() error) http.Handler {
	var succeeded, failed atomic.Uint64
	return metrics.HandlerFor(prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		healthy := 0.
		if live() == nil {
			healthy = 1
			succeeded.Add(1)
		} else {
			failed.Add(1)
		}
		var s samples
		noTimestamp, good, bad := metav1.Time{}, float64(succeeded.Load()), float64(failed.Load())
		result := s.gauge("kubernetes_healthcheck", "Result of a health check: 1 if it passed, else 0.", "name", "type")
		total := s.counter("kubernetes_healthchecks_total", "Runs of a health check, by result.", "name", "status", "type")
		result(noTimestamp, 1, "ping", "healthz") // passes whenever the server answers
		total(noTimestamp, good+bad, "ping", "success", "healthz")
		result(noTimestamp, healthy, "syncloop", "healthz")
		total(noTimestamp, good, "syncloop", "success", "healthz")
		total(noTimestamp, bad, "syncloop", "error", "healthz")
		return gathererFor(s).Gather()
	}))
}
