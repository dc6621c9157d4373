package metrics

import (
	"strconv"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
)

// registry makes metrics that a scrape shows. Without labels they have one series, which
// WithLabelValues returns.
type registry struct{ *prometheus.Registry }

func (r registry) counters(name, help string, labels ...string) *prometheus.CounterVec {
	c := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
	r.MustRegister(c)
	return c
}

func (r registry) gauges(name, help string, labels ...string) *prometheus.GaugeVec {
	g := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help}, labels)
	r.MustRegister(g)
	return g
}

func (r registry) histograms(name, help string, buckets []float64, labels ...string) *prometheus.HistogramVec {
	h := prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: name, Help: help, Buckets: buckets}, labels)
	r.MustRegister(h)
	return h
}

// Buckets in seconds. Those of the kubelet's metrics are the kubelet's, but for
// relists: with its steps up to ten seconds, the minute that usually lies between
// two would be in none.
func operationBuckets() []float64 { return prometheus.ExponentialBuckets(.005, 2.5, 14) }

func relistBuckets() []float64 {
	return append(append([]float64{}, prometheus.DefBuckets...), 30, 60, 90, 120, 300)
}

func startBuckets() []float64 {
	return []float64{0.5, 1, 2, 3, 4, 5, 6, 8, 10, 20, 30, 45, 60, 120, 180, 240, 300, 360, 480, 600, 900, 1200, 1800, 2700, 3600}
}

func pullBuckets() []float64 {
	return []float64{1, 5, 10, 20, 30, 60, 120, 180, 240, 300, 360, 480, 600, 900, 1200, 1800, 2700, 3600}
}

func writeBuckets() []float64 { return prometheus.ExponentialBuckets(.0005, 2, 15) }

// operationTypes maps CRI methods to the kubelet's operation_type label.
//
//nolint:gochecknoglobals // read-only, and consulted for each call
var operationTypes = map[string]string{
	"Version":          "version",
	"Status":           "status",
	"RunPodSandbox":    "run_podsandbox",
	"StopPodSandbox":   "stop_podsandbox",
	"RemovePodSandbox": "remove_podsandbox",
	"PodSandboxStatus": "podsandbox_status",
	"ListPodSandbox":   "list_podsandbox",
	"CreateContainer":  "create_container",
	"StartContainer":   "start_container",
	"StopContainer":    "stop_container",
	"RemoveContainer":  "remove_container",
	"ExecSync":         "exec_sync",
	"ListContainers":   "list_containers",
	"ContainerStatus":  "container_status",
	"ImageStatus":      "image_status",
	"PullImage":        "pull_image",

	"UpdateContainerResources":  "update_container",
	"UpdatePodSandboxResources": "update_podsandbox_resources",
	"ContainerStats":            "container_stats",
	"ListContainerStats":        "list_container_stats",
}

const (
	mebibyte = 1 << 20
	gibibyte = 1 << 30
)

// sizeText returns the kubelet's word for the size of an image.
func sizeText(bytes int64) string {
	steps := []struct {
		below int64
		text  string
	}{
		{10 * mebibyte, "0-10MB"},
		{100 * mebibyte, "10MB-100MB"},
		{500 * mebibyte, "100MB-500MB"},
		{gibibyte, "500MB-1GB"},
		{5 * gibibyte, "1GB-5GB"},
		{10 * gibibyte, "5GB-10GB"},
		{20 * gibibyte, "10GB-20GB"},
		{30 * gibibyte, "20GB-30GB"},
		{40 * gibibyte, "30GB-40GB"},
		{60 * gibibyte, "40GB-60GB"},
		{100 * gibibyte, "60GB-100GB"},
	}
	for _, s := range steps {
		if bytes < s.below {
			return s.text
		}
	}
	return "GT100GB"
}

// exitText returns an exit code as a label. A process ends with 0 to 255; what a
// runtime makes up beyond that is one value.
func exitText(code int32) string {
	if code < 0 || code > 255 {
		return other
	}
	return strconv.Itoa(int(code))
}

// maxReasons is how many values a label of reasons has at most. All of them are
// words of the code, of which there are fewer.
const maxReasons = 100

// other stands for what is beyond a bound.
const other = "other"

// bounded keeps the first values that it is given; later ones are other.
type bounded struct {
	most int

	mu   sync.Mutex // guards seen for a few lines at a time
	seen map[string]bool
}

func newBounded(most int) *bounded { return &bounded{most: most, seen: map[string]bool{}} }

func (b *bounded) keep(value string) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.seen[value] {
		return value
	}
	if len(b.seen) >= b.most {
		return other
	}
	b.seen[value] = true
	return value
}
