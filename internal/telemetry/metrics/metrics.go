package metrics

import (
	"net/http"
	goruntime "runtime"
	"runtime/debug"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"k8s.io/klog/v2"
)

// maxScrapes is how many scrapes are answered at one time.
const maxScrapes = 4

// The values of the label container_type, which are the kubelet's.
const (
	TypeContainer = "container"
	TypeInit      = "init_container"
	TypeEphemeral = "ephemeral_container"
)

// The values of the label operation_type of kubelet_pod_worker_duration_seconds.
const (
	WorkCreate = "create" // until the pod has run for the first time
	WorkSync   = "sync"   // from then on
	WorkKill   = "kill"   // on its way out
)

// Options say what the agent is.
type Options struct {
	// Node is the name of the node, Version that of the agent.
	Node, Version string
}

// Metrics are the metrics of one agent. Its methods are safe for concurrent use.
type Metrics struct {
	*cluster
	*resources
	registry registry

	operations      *prometheus.CounterVec
	operationErrors *prometheus.CounterVec
	operationTime   *prometheus.HistogramVec
	relistTime      prometheus.Observer
	relistInterval  prometheus.Observer
	workTime        *prometheus.HistogramVec
	podStart        prometheus.Observer
	podStartSLI     prometheus.Observer
	pods            prometheus.Counter
	podErrors       prometheus.Counter
	containers      *prometheus.CounterVec
	containerErrors *prometheus.CounterVec
	terminated      *prometheus.CounterVec
	hookFallbacks   prometheus.Counter
	pullTime        *prometheus.HistogramVec
	imagesRemoved   *prometheus.CounterVec
	writes          writeMetrics
	reloads         *prometheus.CounterVec
	events          *prometheus.CounterVec
	reasons         *bounded
	rejections      *prometheus.CounterVec
	evictions       *prometheus.CounterVec
	evictionAge     *prometheus.HistogramVec
	resizes         *prometheus.CounterVec
	resizeTime      *prometheus.HistogramVec
	shutdown        shutdownMetrics
}

type writeMetrics struct {
	time   prometheus.Observer
	errors prometheus.Counter
}

type shutdownMetrics struct{ start, end prometheus.Gauge }

// New returns metrics that start from nothing.
func New(o Options) *Metrics {
	m := &Metrics{registry: registry{prometheus.NewRegistry()}, reasons: newBounded(maxReasons)}
	m.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	m.registry.gauges("nodelet_build_info", "What this program was built from; the value is always 1.", "version", "commit", "goversion").
		WithLabelValues(o.Version, commit(), goruntime.Version()).Set(1)
	m.registry.gauges("kubelet_node_name", "The name of this node; the value is always 1.", "node").WithLabelValues(o.Node).Set(1)
	m.makeKubelet()
	m.makeManagement()
	m.makeOwn()
	m.cluster, m.resources = newCluster(m.registry), newResources(m.registry)
	return m
}

// Watch has each scrape look at the state of the node, too.
func (m *Metrics) Watch(look func() State) {
	state := &stateCollector{look, newBounded(maxReasons)}
	m.registry.MustRegister(collector(state.collect))
}

// makeKubelet makes what the kubelet has too.
func (m *Metrics) makeKubelet() {
	m.operations = m.registry.counters("kubelet_runtime_operations_total",
		"Calls of the container runtime, by call.", "operation_type")
	m.operationErrors = m.registry.counters("kubelet_runtime_operations_errors_total",
		"Calls of the container runtime that failed, by call.", "operation_type")
	m.operationTime = m.registry.histograms("kubelet_runtime_operations_duration_seconds",
		"How long calls of the container runtime took, by call.", operationBuckets(), "operation_type")
	m.relistTime = m.registry.histograms("kubelet_pleg_relist_duration_seconds",
		"How long it took to list all pods of the runtime.", prometheus.DefBuckets).WithLabelValues()
	m.relistInterval = m.registry.histograms("kubelet_pleg_relist_interval_seconds",
		"From the start of the last listing of all pods that succeeded to the start of the next. It is a minute while the runtime sends events.",
		relistBuckets()).WithLabelValues()
	m.workTime = m.registry.histograms("kubelet_pod_worker_duration_seconds",
		"How long a pod worker took for one wave of actions and the look at the pod after it: create until the pod has run, sync from then "+
			"on, kill on its way out.", prometheus.DefBuckets, "operation_type")
	m.podStart = m.registry.histograms("kubelet_pod_start_duration_seconds",
		"From the start of a pod's worker to its phase Running. Pods that this agent adopted running are not counted.",
		startBuckets()).WithLabelValues()
	m.podStartSLI = m.registry.histograms("kubelet_pod_start_sli_duration_seconds",
		"From the start of a pod's worker to all its containers having started, without the time in which it waited for a registry or an init "+
			"container ran.",
		startBuckets()).WithLabelValues()
	m.pods = m.registry.counters("kubelet_started_pods_total", "Attempts to make a pod sandbox.").WithLabelValues()
	m.podErrors = m.registry.counters("kubelet_started_pods_errors_total", "Attempts to make a pod sandbox that failed.").WithLabelValues()
	m.containers = m.registry.counters("kubelet_started_containers_total",
		"Attempts to make and start a container whose image was there.", "container_type")
	m.containerErrors = m.registry.counters("kubelet_started_containers_errors_total",
		"Attempts to make and start a container that failed, by the reason in its status.", "container_type", "code")
	m.terminated = m.registry.counters("kubelet_terminated_containers_total",
		"Containers that ended, by exit code.", "container_type", "exit_code")
	m.hookFallbacks = m.registry.counters("kubelet_lifecycle_handler_http_fallbacks_total",
		"HTTPS hooks that were sent again over HTTP, since the server does not speak TLS.").WithLabelValues()
	m.pullTime = m.registry.histograms("kubelet_image_pull_duration_seconds",
		"How long pulls took that succeeded, without their wait for a turn, by the size of the image.", pullBuckets(), "image_size_in_bytes")
	m.imagesRemoved = m.registry.counters("kubelet_image_garbage_collected_total",
		"Images that were removed because nothing needed them: for space, or for age.", "reason")
	for _, reason := range []string{"space", "age"} {
		m.imagesRemoved.WithLabelValues(reason)
	}
	for _, t := range []string{TypeContainer, TypeInit, TypeEphemeral} {
		m.containers.WithLabelValues(t)
	}
}

// makeManagement makes what the kubelet has on the management of pods and of the node.
func (m *Metrics) makeManagement() {
	m.rejections = m.registry.counters("kubelet_admission_rejections_total",
		"Pods that the node did not let start, by reason, counted once for each cause; they wait.", "reason")
	m.evictions = m.registry.counters("kubelet_evictions",
		"Pods that were evicted since the node ran short of something, or since they passed a limit of their own.", "eviction_signal")
	m.evictionAge = m.registry.histograms("kubelet_eviction_stats_age_seconds",
		"From the measurement to the eviction of a pod because of it.", prometheus.DefBuckets, "eviction_signal")
	m.resizes = m.registry.counters("kubelet_container_requested_resizes_total",
		"Changes of requests and limits that were asked for, each counted for itself.", "resource", "requirement", "operation")
	m.resizeTime = m.registry.histograms("kubelet_pod_resize_duration_milliseconds",
		"How long it took to carry out a resize of a pod that the node granted. One that its pod did not live to see is no success.",
		[]float64{10, 50, 100, 500, 1000, 2000, 5000, 10000, 20000, 30000, 60000, 120000, 300000, 600000}, "success")
	m.shutdown.start = m.registry.gauges("kubelet_graceful_shutdown_start_time_seconds",
		"When pods last began to end for a shutdown of the machine, in seconds since 1970; 0 if they never did.").WithLabelValues()
	m.shutdown.end = m.registry.gauges("kubelet_graceful_shutdown_end_time_seconds",
		"When they had ended, or were out of time; 0 while that is not so.").WithLabelValues()
}

// makeOwn makes what only nodelet has.
func (m *Metrics) makeOwn() {
	m.writes.time = m.registry.histograms("nodelet_state_write_duration_seconds",
		"How long writes of the durable state took.", writeBuckets()).WithLabelValues()
	m.writes.errors = m.registry.counters("nodelet_state_write_errors_total", "Writes of the durable state that failed.").WithLabelValues()
	m.reloads = m.registry.counters("nodelet_config_reloads_total",
		"How often the configuration was loaded again, and whether it was applied or refused.", "result")
	m.events = m.registry.counters("nodelet_events_total", "Events of pods and of the node, by type and reason.", "type", "reason")
	for _, result := range []string{"applied", "refused"} {
		m.reloads.WithLabelValues(result)
	}
}

// Handler answers a scrape in the format that the client asks for.
func (m *Metrics) Handler() http.Handler { return HandlerFor(m.registry) }

// HandlerFor answers scrapes of any metrics in the format that the client asks for.
func HandlerFor(g prometheus.Gatherer) http.Handler {
	return promhttp.HandlerFor(g, promhttp.HandlerOpts{
		ErrorHandling:     promhttp.ContinueOnError, // one series that is wrong hides no other
		EnableOpenMetrics: true, MaxRequestsInFlight: maxScrapes, ErrorLog: scrapeLog{},
		// A zstd encoder holds megabytes, more than all that it could save here.
		OfferedCompressions: []promhttp.Compression{promhttp.Identity, promhttp.Gzip},
	})
}

// scrapeLog takes what goes wrong at a scrape.
type scrapeLog struct{}

func (scrapeLog) Println(v ...any) { klog.InfoS("Cannot answer a scrape", "err", v) }

// Operation counts a call of the container runtime by its name in CRI, such as
// RunPodSandbox. Other names are left out.
func (m *Metrics) Operation(call string, took time.Duration, failed bool) {
	op := operationTypes[call]
	if op == "" {
		return
	}
	m.operations.WithLabelValues(op).Inc()
	m.operationTime.WithLabelValues(op).Observe(took.Seconds())
	if failed {
		m.operationErrors.WithLabelValues(op).Inc()
	}
}

// Relist counts a listing of all pods. interval is the time since the last one
// that succeeded, zero when there was none.
func (m *Metrics) Relist(took, interval time.Duration) {
	m.relistTime.Observe(took.Seconds())
	if interval > 0 {
		m.relistInterval.Observe(interval.Seconds())
	}
}

// Work counts a batch of actions: WorkCreate, WorkSync or WorkKill.
func (m *Metrics) Work(operation string, took time.Duration) {
	m.workTime.WithLabelValues(operation).Observe(took.Seconds())
}

// SandboxTried counts an attempt to make a sandbox.
func (m *Metrics) SandboxTried(failed bool) {
	m.pods.Inc()
	if failed {
		m.podErrors.Inc()
	}
}

// ContainerTried counts an attempt to make and start a container, and why it
// failed, if it did, in the word of the container status.
func (m *Metrics) ContainerTried(containerType, failure string) {
	m.containers.WithLabelValues(containerType).Inc()
	if failure != "" {
		m.containerErrors.WithLabelValues(containerType, failure).Inc()
	}
}

// ContainerEnded counts the end of a container.
func (m *Metrics) ContainerEnded(containerType string, exitCode int32) {
	m.terminated.WithLabelValues(containerType, exitText(exitCode)).Inc()
}

// PodRunning counts a pod that has come to run.
func (m *Metrics) PodRunning(took time.Duration) { m.podStart.Observe(took.Seconds()) }

// PodStarted counts a pod all of whose containers have started; took leaves out
// pulls and init containers.
func (m *Metrics) PodStarted(took time.Duration) { m.podStartSLI.Observe(took.Seconds()) }

// HookFellBack counts a hook that asked for TLS and went without.
func (m *Metrics) HookFellBack() { m.hookFallbacks.Inc() }

// Pulled counts a pull that succeeded.
func (m *Metrics) Pulled(took time.Duration, sizeBytes int64) {
	m.pullTime.WithLabelValues(sizeText(sizeBytes)).Observe(took.Seconds())
}

// ImageRemoved counts an image that was removed, for space or for age.
func (m *Metrics) ImageRemoved(reason string) { m.imagesRemoved.WithLabelValues(reason).Inc() }

// Rejected counts a pod that the node does not let start for now.
func (m *Metrics) Rejected(reason string) { m.rejections.WithLabelValues(reason).Inc() }

// Evicted counts a pod that gave way, and how old the measurement was by then.
func (m *Metrics) Evicted(signal string, age time.Duration) {
	m.evictions.WithLabelValues(signal).Inc()
	m.evictionAge.WithLabelValues(signal).Observe(age.Seconds())
}

// ResizeRequested counts the change of one request or limit of a container, in
// any unit. One that is the same is not counted.
func (m *Metrics) ResizeRequested(resource, requirement string, before, after int64) {
	operation := "increase"
	switch {
	case before == after:
		return
	case before == 0:
		operation = "add"
	case after == 0:
		operation = "remove"
	case after < before:
		operation = "decrease"
	}
	m.resizes.WithLabelValues(resource, requirement, operation).Inc()
}

// Resized tells how long a resize of a pod took, and whether it came to its end.
func (m *Metrics) Resized(took time.Duration, success bool) {
	m.resizeTime.WithLabelValues(strconv.FormatBool(success)).Observe(float64(took.Milliseconds()))
}

// Shutdown tells when pods last began to end for a shutdown of the machine and when
// that was over; zero if it was not.
func (m *Metrics) Shutdown(start, end time.Time) {
	for gauge, at := range map[prometheus.Gauge]time.Time{m.shutdown.start: start, m.shutdown.end: end} {
		seconds := 0.0
		if !at.IsZero() {
			seconds = float64(at.UnixMilli()) / 1000
		}
		gauge.Set(seconds)
	}
}

// Written counts a write of the durable state.
func (m *Metrics) Written(took time.Duration, failed bool) {
	m.writes.time.Observe(took.Seconds())
	if failed {
		m.writes.errors.Inc()
	}
}

// Reloaded counts a configuration that was loaded again.
func (m *Metrics) Reloaded(refused bool) {
	result := "applied"
	if refused {
		result = "refused"
	}
	m.reloads.WithLabelValues(result).Inc()
}

// Event counts an event.
func (m *Metrics) Event(kind, reason string) {
	m.events.WithLabelValues(kind, m.reasons.keep(reason)).Inc()
}

// commit returns what the program was built from, as far as the build tells.
func commit() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" {
				return s.Value
			}
		}
	}
	return "unknown"
}
