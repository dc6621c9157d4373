package metrics

import (
	"math"
	goruntime "runtime"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// The kinds of certificates.
const (
	CertificateClient = "client"
	CertificateServer = "server"
)

// Claim is the file system of a PersistentVolumeClaim that a pod has mounted.
type Claim struct {
	Namespace, Name                          string
	CapacityBytes, AvailableBytes, UsedBytes uint64
	Inodes, InodesFree                       uint64
}

// cluster holds the metrics of a node that has joined a cluster. Each Watch method sets a callback, replacing the
// previous one. Callbacks run at every scrape and must be safe for concurrent use.
type cluster struct {
	requests      *prometheus.CounterVec
	requestTime   *prometheus.HistogramVec
	renewalErrors map[string]*prometheus.CounterVec

	mu        sync.Mutex // guards callbacks
	callbacks scrapeCallbacks
}

// scrapeCallbacks are the sources of the series that are computed at a scrape; nil until they are set.
type scrapeCallbacks struct {
	client, server func() time.Time
	version        func() string
	claims         func() []Claim
}

func newCluster(r registry) *cluster {
	c := &cluster{
		requests: r.counters("rest_client_requests_total", "Requests to the API server, by status code.", "code", "method", "host"),
		requestTime: r.histograms("rest_client_request_duration_seconds", "Time until the API server sent the response headers.",
			[]float64{0.005, 0.025, 0.1, 0.25, 0.5, 1, 2, 4, 8, 15, 30, 60}, "verb", "host"),
		renewalErrors: map[string]*prometheus.CounterVec{
			CertificateClient: r.counters("kubelet_certificate_manager_client_expiration_renew_errors",
				"Failed renewals of the client certificate."),
			CertificateServer: r.counters("kubelet_server_expiration_renew_errors", "Failed renewals of the serving certificate."),
		},
	}
	r.MustRegister(collector(c.collect))
	return c
}

// WatchCertificate reports the remaining lifetime of the "client" or "server" certificate. notAfter returns the zero time
// while there is no certificate.
func (c *cluster) WatchCertificate(kind string, notAfter func() time.Time) {
	c.renewalErrors[kind].WithLabelValues() // increase() misses the first error of a series that does not start at zero
	c.mu.Lock()
	defer c.mu.Unlock()
	if kind == CertificateClient {
		c.callbacks.client = notAfter
	} else {
		c.callbacks.server = notAfter
	}
}

// CertificateRenewalFailed counts a failed attempt to renew the "client" or "server" certificate.
func (c *cluster) CertificateRenewalFailed(kind string) {
	c.renewalErrors[kind].WithLabelValues().Inc()
}

// WatchVersion reports the Kubernetes version of the Node, such as v1.37.2+nodelet-1.2.3.
func (c *cluster) WatchVersion(version func() string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.callbacks.version = version
}

// WatchClaims reports the usage of claims. Each claim must be listed once.
func (c *cluster) WatchClaims(claims func() []Claim) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.callbacks.claims = claims
}

// Request counts a request to the API server. code is zero if there was no response.
func (c *cluster) Request(host, method string, code int, took time.Duration) {
	result := "<error>"
	if code != 0 {
		result = strconv.Itoa(code)
	}
	c.requests.WithLabelValues(result, method, host).Inc()
	c.requestTime.WithLabelValues(method, host).Observe(took.Seconds())
}

// collector computes gauges at each scrape.
type collector func(gauge gaugeFunc)

type gaugeFunc func(value float64, name, help string, labels prometheus.Labels)

// Describe implements prometheus.Collector. Each metric is described where it is collected.
func (collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) {
	c(func(value float64, name, help string, labels prometheus.Labels) {
		out <- prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, nil, labels), prometheus.GaugeValue, value)
	})
}

func (c *cluster) collect(gauge gaugeFunc) {
	c.mu.Lock()
	w := c.callbacks
	c.mu.Unlock()
	if w.client != nil {
		gauge(secondsLeft(w.client), "kubelet_certificate_manager_client_ttl_seconds",
			"Remaining lifetime of the client certificate: negative once it has expired, +Inf without one.", nil)
	}
	if w.server != nil {
		gauge(secondsLeft(w.server), "kubelet_certificate_manager_server_ttl_seconds",
			"Remaining lifetime of the serving certificate: negative once it has expired, +Inf without one.", nil)
	}
	if w.version != nil {
		version := w.version()
		major, rest, _ := strings.Cut(strings.TrimPrefix(version, "v"), ".")
		minor, _, _ := strings.Cut(rest, ".")
		gauge(1, "kubernetes_build_info", "The Kubernetes version that the Node reports; the value is always 1.", prometheus.Labels{
			"major": major, "minor": minor, "git_version": version, "git_commit": commit(),
			"go_version": goruntime.Version(), "compiler": goruntime.Compiler, "platform": goruntime.GOOS + "/" + goruntime.GOARCH,
		})
	}
	if w.claims != nil {
		for _, claim := range w.claims() {
			claim.collect(gauge)
		}
	}
}

// secondsLeft returns +Inf without a certificate, as the kubelet does, so that no expiry alert fires.
func secondsLeft(notAfter func() time.Time) float64 {
	end := notAfter()
	if end.IsZero() {
		return math.Inf(1)
	}
	return math.Trunc(time.Until(end).Seconds())
}

func (c Claim) collect(gauge gaugeFunc) {
	labels := prometheus.Labels{"namespace": c.Namespace, "persistentvolumeclaim": c.Name}
	gauge(float64(c.CapacityBytes), "kubelet_volume_stats_capacity_bytes", "Size of the file system of a claim.", labels)
	gauge(float64(c.AvailableBytes), "kubelet_volume_stats_available_bytes", "Space available in the file system of a claim.", labels)
	gauge(float64(c.UsedBytes), "kubelet_volume_stats_used_bytes", "Space used in the file system of a claim.", labels)
	gauge(float64(c.Inodes), "kubelet_volume_stats_inodes", "Inodes of the file system of a claim.", labels)
	gauge(float64(c.InodesFree), "kubelet_volume_stats_inodes_free", "Free inodes in the file system of a claim.", labels)
	gauge(float64(c.Inodes-min(c.Inodes, c.InodesFree)), "kubelet_volume_stats_inodes_used", "Used inodes in the file system of a claim.",
		labels)
}
