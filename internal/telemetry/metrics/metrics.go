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

// maxScrapes limits concurrent scrapes.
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
	WorkKill   = "kill"   // while it terminates
)

// Options identifies the agent.
type Options struct {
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
	podWorkerTime   *prometheus.HistogramVec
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
	reasons         *labelLimiter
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

// New returns metrics with their own registry.
func New(o Options) *Metrics {
	m := &Metrics{registry: registry{prometheus.NewRegistry()}, reasons: newLabelLimiter(maxReasons)}
	m.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	m.registry.gauges("nodelet_build_info", "Build information of nodelet; the value is always 1.", "version", "commit", "goversion").
		WithLabelValues(o.Version, commit(), goruntime.Version()).Set(1)
	m.registry.gauges("kubelet_node_name", "The name of this node; the value is always 1.", "node").WithLabelValues(o.Node).Set(1)
	m.registerKubelet()
	m.registerManagement()
	m.registerNodelet()
	m.cluster, m.resources = newCluster(m.registry), newResources(m.registry)
	return m
}

// Watch registers a function that returns the node's state at each scrape.
func (m *Metrics) Watch(getState func() State) {
	state := &stateCollector{getState, newLabelLimiter(maxReasons)}
	m.registry.MustRegister(collector(state.collect))
}

// registerKubelet registers the kubelet's runtime, pod and image metrics.
func (m *Metrics) registerKubelet() {
	m.operations = m.registry.counters("kubelet_runtime_operations_total",
		"Number of CRI calls, by operation.", "operation_type")
	m.operationErrors = m.registry.counters("kubelet_runtime_operations_errors_total",
		"Number of failed CRI calls, by operation.", "operation_type")
	m.operationTime = m.registry.histograms("kubelet_runtime_operations_duration_seconds",
		"Duration of CRI calls, by operation.", operationBuckets(), "operation_type")
	m.relistTime = m.registry.histograms("kubelet_pleg_relist_duration_seconds",
		"Duration of PLEG relists.", prometheus.DefBuckets).WithLabelValues()
	m.relistInterval = m.registry.histograms("kubelet_pleg_relist_interval_seconds",
		"Interval since the last successful PLEG relist. It is a minute while the event stream works.",
		relistBuckets()).WithLabelValues()
	m.podWorkerTime = m.registry.histograms("kubelet_pod_worker_duration_seconds",
		"Duration of a batch of pod actions and the following inspection: create until the pod has run, then sync, "+
			"and kill during termination.", prometheus.DefBuckets, "operation_type")
	m.podStart = m.registry.histograms("kubelet_pod_start_duration_seconds",
		"Time from the start of a pod's worker to the phase Running, excluding adopted pods.",
		startBuckets()).WithLabelValues()
	m.podStartSLI = m.registry.histograms("kubelet_pod_start_sli_duration_seconds",
		"Time from the start of a pod's worker until all containers have started, excluding image pulls and init containers.",
		startBuckets()).WithLabelValues()
	m.pods = m.registry.counters("kubelet_started_pods_total", "Attempts to create a pod sandbox.").WithLabelValues()
	m.podErrors = m.registry.counters("kubelet_started_pods_errors_total", "Failed attempts to create a pod sandbox.").WithLabelValues()
	m.containers = m.registry.counters("kubelet_started_containers_total",
		"Attempts to create and start a container, after its image was pulled.", "container_type")
	m.containerErrors = m.registry.counters("kubelet_started_containers_errors_total",
		"Failed attempts to create and start a container, by status reason.", "container_type", "code")
	m.terminated = m.registry.counters("kubelet_terminated_containers_total",
		"Terminated containers, by exit code.", "container_type", "exit_code")
	m.hookFallbacks = m.registry.counters("kubelet_lifecycle_handler_http_fallbacks_total",
		"HTTPS lifecycle hooks that fell back to HTTP.").WithLabelValues()
	m.pullTime = m.registry.histograms("kubelet_image_pull_duration_seconds",
		"Duration of successful image pulls, excluding time in the queue, by image size.", pullBuckets(), "image_size_in_bytes")
	m.imagesRemoved = m.registry.counters("kubelet_image_garbage_collected_total",
		"Images removed by garbage collection, by reason: space or age.", "reason")
	for _, reason := range []string{"space", "age"} {
		m.imagesRemoved.WithLabelValues(reason)
	}
	for _, t := range []string{TypeContainer, TypeInit, TypeEphemeral} {
		m.containers.WithLabelValues(t)
	}
}

// registerManagement registers the kubelet's admission, eviction, resize and shutdown metrics.
func (m *Metrics) registerManagement() {
	m.rejections = m.registry.counters("kubelet_admission_rejections_total",
		"Pods that failed admission, counted once per pod and reason.", "reason")
	m.evictions = m.registry.counters("kubelet_evictions",
		"Pods evicted for node pressure or for exceeding their storage limits.", "eviction_signal")
	m.evictionAge = m.registry.histograms("kubelet_eviction_stats_age_seconds",
		"Age of the stats on which an eviction was based.", prometheus.DefBuckets, "eviction_signal")
	m.resizes = m.registry.counters("kubelet_container_requested_resizes_total",
		"Requested changes to container requests and limits.", "resource", "requirement", "operation")
	m.resizeTime = m.registry.histograms("kubelet_pod_resize_duration_milliseconds",
		"Duration of admitted pod resizes. A resize fails if the pod terminates first.",
		[]float64{10, 50, 100, 500, 1000, 2000, 5000, 10000, 20000, 30000, 60000, 120000, 300000, 600000}, "success")
	m.shutdown.start = m.registry.gauges("kubelet_graceful_shutdown_start_time_seconds",
		"Unix time at which the last graceful node shutdown started, or 0.").WithLabelValues()
	m.shutdown.end = m.registry.gauges("kubelet_graceful_shutdown_end_time_seconds",
		"Unix time at which the last graceful node shutdown finished or timed out, or 0.").WithLabelValues()
}

// registerNodelet registers the metrics that the kubelet does not have.
func (m *Metrics) registerNodelet() {
	m.writes.time = m.registry.histograms("nodelet_state_write_duration_seconds",
		"Duration of state file commits.", writeBuckets()).WithLabelValues()
	m.writes.errors = m.registry.counters("nodelet_state_write_errors_total", "Failed state file commits.").WithLabelValues()
	m.reloads = m.registry.counters("nodelet_config_reloads_total",
		"Configuration reloads, by result.", "result")
	m.events = m.registry.counters("nodelet_events_total", "Events of pods and of the node, by type and reason.", "type", "reason")
	for _, result := range []string{"applied", "refused"} {
		m.reloads.WithLabelValues(result)
	}
}

// Handler serves the metrics.
func (m *Metrics) Handler() http.Handler { return HandlerFor(m.registry) }

// HandlerFor serves a Gatherer in the negotiated format.
func HandlerFor(g prometheus.Gatherer) http.Handler {
	return promhttp.HandlerFor(g, promhttp.HandlerOpts{
		ErrorHandling:     promhttp.ContinueOnError, // one invalid series must not hide the others
		EnableOpenMetrics: true, MaxRequestsInFlight: maxScrapes, ErrorLog: scrapeLog{},
		// zstd is omitted, because its encoder needs megabytes of memory.
		OfferedCompressions: []promhttp.Compression{promhttp.Identity, promhttp.Gzip},
	})
}

// scrapeLog implements promhttp.Logger.
type scrapeLog struct{}

func (scrapeLog) Println(v ...any) { klog.InfoS("Cannot serve metrics", "err", v) }

// Operation records a CRI call such as RunPodSandbox. Unknown methods are ignored.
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

// Relist records a PLEG relist. interval is the time since the last successful one, or zero.
func (m *Metrics) Relist(took, interval time.Duration) {
	m.relistTime.Observe(took.Seconds())
	if interval > 0 {
		m.relistInterval.Observe(interval.Seconds())
	}
}

// ObservePodWorker counts a batch of actions: WorkCreate, WorkSync or WorkKill.
func (m *Metrics) ObservePodWorker(operation string, took time.Duration) {
	m.podWorkerTime.WithLabelValues(operation).Observe(took.Seconds())
}

// SandboxAttempted counts an attempt to create a sandbox.
func (m *Metrics) SandboxAttempted(failed bool) {
	m.pods.Inc()
	if failed {
		m.podErrors.Inc()
	}
}

// ContainerAttempted counts an attempt to create and start a container. failure is the status reason, or "" for success.
func (m *Metrics) ContainerAttempted(containerType, failure string) {
	m.containers.WithLabelValues(containerType).Inc()
	if failure != "" {
		m.containerErrors.WithLabelValues(containerType, failure).Inc()
	}
}

// ContainerTerminated counts a container's termination.
func (m *Metrics) ContainerTerminated(containerType string, exitCode int32) {
	m.terminated.WithLabelValues(containerType, exitCodeLabel(exitCode)).Inc()
}

// PodRunning records the time until a pod reached the phase Running.
func (m *Metrics) PodRunning(took time.Duration) { m.podStart.Observe(took.Seconds()) }

// PodStarted records the time until all containers started, excluding pulls and init containers.
func (m *Metrics) PodStarted(took time.Duration) { m.podStartSLI.Observe(took.Seconds()) }

// HookFellBack counts an HTTPS hook that fell back to HTTP.
func (m *Metrics) HookFellBack() { m.hookFallbacks.Inc() }

// Pulled counts a pull that succeeded.
func (m *Metrics) Pulled(took time.Duration, sizeBytes int64) {
	m.pullTime.WithLabelValues(sizeLabel(sizeBytes)).Observe(took.Seconds())
}

// ImageRemoved counts an image that was removed, for space or for age.
func (m *Metrics) ImageRemoved(reason string) { m.imagesRemoved.WithLabelValues(reason).Inc() }

// Rejected counts a pod that failed admission.
func (m *Metrics) Rejected(reason string) { m.rejections.WithLabelValues(reason).Inc() }

// Evicted records an eviction and the age of its stats.
func (m *Metrics) Evicted(signal string, age time.Duration) {
	m.evictions.WithLabelValues(signal).Inc()
	m.evictionAge.WithLabelValues(signal).Observe(age.Seconds())
}

// ResizeRequested counts a change to one request or limit, in any unit. Equal values are ignored.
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

// Resized records the duration and the result of a pod resize.
func (m *Metrics) Resized(took time.Duration, success bool) {
	m.resizeTime.WithLabelValues(strconv.FormatBool(success)).Observe(float64(took.Milliseconds()))
}

// Shutdown records the start and the end of the last graceful node shutdown. Either may be zero.
func (m *Metrics) Shutdown(start, end time.Time) {
	for gauge, at := range map[prometheus.Gauge]time.Time{m.shutdown.start: start, m.shutdown.end: end} {
		seconds := 0.0
		if !at.IsZero() {
			seconds = float64(at.UnixMilli()) / 1000
		}
		gauge.Set(seconds)
	}
}

// StateCommitted records a commit of the state file.
func (m *Metrics) StateCommitted(took time.Duration, failed bool) {
	m.writes.time.Observe(took.Seconds())
	if failed {
		m.writes.errors.Inc()
	}
}

// Reloaded counts a configuration reload.
func (m *Metrics) Reloaded(refused bool) {
	result := "applied"
	if refused {
		result = "refused"
	}
	m.reloads.WithLabelValues(result).Inc()
}

// Event counts an event.
func (m *Metrics) Event(kind, reason string) {
	m.events.WithLabelValues(kind, m.reasons.label(reason)).Inc()
}

// commit returns the VCS revision of the build.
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
