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

// Probe says of which probe a run was, in the words of the kubelet.
type Probe struct {
	Namespace, Pod, Container string

	UID  types.UID
	Type string // Liveness, Readiness or Startup
}

// Probes are the metrics of probes. They have labels of pods, as the
// kubelet's have, and so a registry of their own that is scraped for itself, and
// no series of a pod that is gone. Its methods are safe for concurrent use.
type Probes struct {
	registry registry
	known    func(types.UID) bool

	mu    sync.Mutex // no series comes while those of its pod go
	total *prometheus.CounterVec
	late  *prometheus.CounterVec
	took  *prometheus.HistogramVec
}

// NewProbes returns metrics of the probes of pods that are known: what is told of
// another one is late.
func NewProbes(known func(types.UID) bool) *Probes {
	r := registry{prometheus.NewRegistry()}
	return &Probes{
		registry: r, known: known,
		total: r.counters("prober_probe_total",
			"Runs of the probes of containers, by what came of them: unknown when a container could not be asked.",
			"probe_type", "result", "container", "pod", "namespace", "pod_uid"),
		late: r.counters("nodelet_probe_timeouts_total", "Runs of the probes of containers that failed since no answer came in time.",
			"probe_type", "container", "pod", "namespace", "pod_uid"),
		took: r.histograms("prober_probe_duration_seconds", "How long runs of the probes of containers took.", prometheus.DefBuckets,
			"probe_type", "container", "pod", "namespace"),
	}
}

// Handler answers a scrape.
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

// Ran counts a run of a probe with its result: successful, failed or unknown. timedOut
// says that it failed since its time was over.
func (p *Probes) Ran(of Probe, result string, timedOut bool, took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.known(of.UID) {
		return
	}
	p.total.WithLabelValues(of.Type, result, of.Container, of.Pod, of.Namespace, string(of.UID)).Inc()
	if timedOut {
		p.late.WithLabelValues(of.Type, of.Container, of.Pod, of.Namespace, string(of.UID)).Inc()
	}
	p.took.WithLabelValues(of.Type, of.Container, of.Pod, of.Namespace).Observe(took.Seconds())
}

// Forget drops the series of a pod that has ended. It has to be called before the next pod of
// its name begins, since what has no UID in it goes as well.
func (p *Probes) Forget(namespace, name string, uid types.UID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.total.DeletePartialMatch(prometheus.Labels{"pod_uid": string(uid)})
	p.late.DeletePartialMatch(prometheus.Labels{"pod_uid": string(uid)})
	p.took.DeletePartialMatch(prometheus.Labels{"namespace": namespace, "pod": name})
}
