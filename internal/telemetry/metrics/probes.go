package metrics

import (
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"k8s.io/apimachinery/pkg/types"
)

// Probe holds the kubelet's labels for a probe.
type Probe struct {
	Namespace, Pod, Container string

	UID  types.UID
	Type string // Liveness, Readiness or Startup
}

// Probes are the probe metrics. As in the kubelet, they have per-pod labels and a separate registry. A pod's series are
// deleted with it. It is safe for concurrent use.
type Probes struct {
	registry  registry
	podExists func(types.UID) bool

	mu       sync.Mutex // prevents a series from being added while its pod's are deleted
	total    *prometheus.CounterVec
	timeouts *prometheus.CounterVec
	duration *prometheus.HistogramVec
}

// NewProbes returns probe metrics. Late results for pods that are no longer known are ignored.
func NewProbes(podExists func(types.UID) bool) *Probes {
	r := registry{prometheus.NewRegistry()}
	return &Probes{
		registry: r, podExists: podExists,
		total: r.counters("prober_probe_total",
			"Number of probes, by result. It is unknown if the probe could not be run.",
			"probe_type", "result", "container", "pod", "namespace", "pod_uid"),
		timeouts: r.counters("nodelet_probe_timeouts_total", "Number of probes that timed out.",
			"probe_type", "container", "pod", "namespace", "pod_uid"),
		duration: r.histograms("prober_probe_duration_seconds", "Duration of probes.", prometheus.DefBuckets,
			"probe_type", "container", "pod", "namespace"),
	}
}

// Handler serves the metrics.
func (p *Probes) Handler() http.Handler { return HandlerFor(p.registry) }

// HandlerWithNames is Handler with other values for the label pod. names is called once for each scrape.
func (p *Probes) HandlerWithNames(names func() map[types.NamespacedName]string) http.Handler {
	return HandlerFor(prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		renamed := names()
		families, err := p.registry.Gather()
		for _, family := range families {
			for _, m := range family.GetMetric() {
				m.Label = renamePod(m.GetLabel(), renamed)
			}
		}
		return families, err
	}))
}

// renamePod leaves its argument unchanged: gathered metrics share their labels with the registry.
func renamePod(labels []*dto.LabelPair, names map[types.NamespacedName]string) []*dto.LabelPair {
	find := func(name string) int {
		return slices.IndexFunc(labels, func(l *dto.LabelPair) bool { return l.GetName() == name })
	}
	pod := find("pod")
	name, renamed := names[types.NamespacedName{Namespace: labels[find("namespace")].GetValue(), Name: labels[pod].GetValue()}]
	if !renamed {
		return labels
	}
	out := slices.Clone(labels)
	out[pod] = &dto.LabelPair{Name: new("pod"), Value: &name}
	return out
}

// Observe records a probe's result: successful, failed or unknown.
func (p *Probes) Observe(labels Probe, result string, timedOut bool, took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.podExists(labels.UID) {
		return
	}
	p.total.WithLabelValues(labels.Type, result, labels.Container, labels.Pod, labels.Namespace, string(labels.UID)).Inc()
	if timedOut {
		p.timeouts.WithLabelValues(labels.Type, labels.Container, labels.Pod, labels.Namespace, string(labels.UID)).Inc()
	}
	p.duration.WithLabelValues(labels.Type, labels.Container, labels.Pod, labels.Namespace).Observe(took.Seconds())
}

// Forget deletes a pod's series. Call it before another pod of that name starts, because the durations have no UID
// label.
func (p *Probes) Forget(namespace, name string, uid types.UID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.total.DeletePartialMatch(prometheus.Labels{"pod_uid": string(uid)})
	p.timeouts.DeletePartialMatch(prometheus.Labels{"pod_uid": string(uid)})
	p.duration.DeletePartialMatch(prometheus.Labels{"namespace": namespace, "pod": name})
}
