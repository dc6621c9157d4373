package kubeletapi

import (
	"cmp"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/node"
	"nodelet.dev/nodelet/internal/node/stats"
	"nodelet.dev/nodelet/internal/pod"
)

// samples are the metrics of one scrape. They are rebuilt each time, so no series outlives its pod.
type samples []prometheus.Metric

// Describe implements [prometheus.Collector] as an unchecked collector.
func (samples) Describe(chan<- *prometheus.Desc) {}

// Collect implements [prometheus.Collector].
func (s samples) Collect(to chan<- prometheus.Metric) {
	for _, m := range s {
		to <- m
	}
}

func gathererFor(s samples) prometheus.Gatherer {
	r := prometheus.NewRegistry()
	r.MustRegister(s)
	return r
}

func (s *samples) metric(kind prometheus.ValueType, name, help string, labels ...string) series {
	desc := prometheus.NewDesc(name, help, labels, nil)
	return func(at metav1.Time, value float64, values ...string) {
		m := prometheus.MustNewConstMetric(desc, kind, value, values...)
		if !at.IsZero() {
			m = prometheus.NewMetricWithTimestamp(at.Time, m)
		}
		*s = append(*s, m)
	}
}

func (s *samples) counter(name, help string, labels ...string) series {
	return s.metric(prometheus.CounterValue, name, help, labels...)
}

func (s *samples) gauge(name, help string, labels ...string) series {
	return s.metric(prometheus.GaugeValue, name, help, labels...)
}

// value returns a measurement, and zero for one that is missing.
func value(v *uint64) float64 {
	return float64(ptr.Deref(v, 0))
}

func seconds(c *statsapi.CPUStats) float64 {
	return value(c.UsageCoreNanoSeconds) / float64(time.Second)
}

// resourceMetrics returns the metrics of /metrics/resource. failure means that some are missing.
func resourceMetrics(used *statsapi.Summary, failure error) samples {
	var s samples
	if n := used.Node; n.CPU != nil && n.Memory != nil {
		s.counter("node_cpu_usage_seconds_total", "Cumulative CPU time of the node.")(n.CPU.Time, seconds(n.CPU))
		s.gauge("node_memory_working_set_bytes", "Working set of the node.")(n.Memory.Time, value(n.Memory.WorkingSetBytes))
	}
	podLabels, containerLabels := []string{"pod", "namespace"}, []string{"container", "pod", "namespace"}
	podCPU := s.counter("pod_cpu_usage_seconds_total", "Cumulative CPU time of a pod.", podLabels...)
	podMemory := s.gauge("pod_memory_working_set_bytes", "Working set of a pod.", podLabels...)
	cpu := s.counter("container_cpu_usage_seconds_total", "Cumulative CPU time of a container.", containerLabels...)
	memory := s.gauge("container_memory_working_set_bytes", "Working set of a container.", containerLabels...)
	start := s.gauge("container_start_time_seconds", "Unix time at which a container started.", containerLabels...)
	for _, p := range used.Pods {
		name, namespace := p.PodRef.Name, p.PodRef.Namespace
		podCPU(p.CPU.Time, seconds(p.CPU), name, namespace)
		podMemory(p.Memory.Time, value(p.Memory.WorkingSetBytes), name, namespace)
		for _, c := range p.Containers {
			cpu(c.CPU.Time, seconds(c.CPU), c.Name, name, namespace)
			memory(c.Memory.Time, value(c.Memory.WorkingSetBytes), c.Name, name, namespace)
			if !c.StartTime.IsZero() {
				start(metav1.Time{}, float64(c.StartTime.UnixMilli())/1e3, c.Name, name, namespace)
			}
		}
	}
	failed := 0.
	if failure != nil {
		failed = 1
	}
	s.gauge("resource_scrape_error", "1 if some stats are missing, otherwise 0.")(metav1.Time{}, failed)
	return s
}

// cadvisorMetrics returns the cAdvisor metrics that common dashboards use.
func cadvisorMetrics(
	used *statsapi.Summary, counters stats.Counters, pods map[types.UID]*corev1.Pod, nodeInfo node.Info, c *config.Configuration,
) samples {
	var s samples
	noTimestamp := metav1.Time{}
	s.gauge("machine_cpu_cores", "Number of logical CPUs.")(noTimestamp, nodeInfo.Capacity.Cpu().AsApproximateFloat64())
	s.gauge("machine_memory_bytes", "Memory of the machine.")(noTimestamp, float64(nodeInfo.MemoryBytes))
	labels := []string{"container", "id", "image", "name", "namespace", "pod"}
	cpu := s.counter("container_cpu_usage_seconds_total", "Cumulative CPU time.", labels...)
	working := s.gauge("container_memory_working_set_bytes", "Working set.", labels...)
	rss := s.gauge("container_memory_rss", "Anonymous memory.", labels...)
	memory := s.gauge("container_memory_usage_bytes", "Memory in use, including the page cache.", labels...)
	fsUsage := s.gauge("container_fs_usage_bytes", "Size of a container's writable layer.", labels...)
	add := func(c *statsapi.CPUStats, m *statsapi.MemoryStats, values ...string) {
		cpu(c.Time, seconds(c), values...)
		working(m.Time, value(m.WorkingSetBytes), values...)
		rss(m.Time, value(m.RSSBytes), values...)
		memory(m.Time, value(m.UsageBytes), values...)
	}
	network, groups, limits := newNetworkSeries(&s, labels), newCgroupSeries(&s, labels, counters.Devices), newLimitSeries(&s, c, labels)
	if n := used.Node; n.CPU != nil && n.Memory != nil {
		add(n.CPU, n.Memory, "", "/", "", "", "", "")
		network.add(n.Memory.Time, counters.Node, "", "/", "", "", "", "")
	}
	for _, stats := range used.Pods {
		p := pods[types.UID(stats.PodRef.UID)]
		extra := counters.Pods[p.UID]
		// Queries select by the kubelet's cgroup path prefix.
		id, namespace, name := "/kubepods/pod"+stats.PodRef.UID, stats.PodRef.Namespace, stats.PodRef.Name
		for _, c := range stats.Containers {
			status := pod.StatusOf(&p.Status, c.Name)
			_, container, _ := strings.Cut(status.ContainerID, "://")
			values := []string{c.Name, id + "/" + container, status.Image, container, namespace, name}
			add(c.CPU, c.Memory, values...)
			if c.Rootfs != nil {
				fsUsage(c.Rootfs.Time, value(c.Rootfs.UsedBytes), values...)
			}
			if group, known := extra.Containers[c.Name]; known {
				groups.add(c.Memory.Time, group, values)
			}
			limits.add(p, c.Name, values)
		}
		network.add(stats.Memory.Time, extra.Interfaces, "", id, "", "", namespace, name)
	}
	return s
}

// limitSeries are the container_spec metrics.
type limitSeries struct {
	memory, quota, period func(metav1.Time, float64, ...string)
	periodMicroseconds    float64
	unlimitedCPU          bool
}

func newLimitSeries(s *samples, c *config.Configuration, labels []string) limitSeries {
	const defaultPeriod = 100 * time.Millisecond
	period := defaultPeriod
	if d := c.CPUCFSQuotaPeriod; d != nil {
		period = cmp.Or(d.Duration, defaultPeriod)
	}
	return limitSeries{
		memory:             s.gauge("container_spec_memory_limit_bytes", "Memory limit, 0 for none.", labels...),
		quota:              s.gauge("container_spec_cpu_quota", "CPU limit, in microseconds of each period.", labels...),
		period:             s.gauge("container_spec_cpu_period", "CFS period, in microseconds.", labels...),
		periodMicroseconds: float64(period.Microseconds()),
		unlimitedCPU:       c.CPUCFSQuota != nil && !*c.CPUCFSQuota,
	}
}

func (l limitSeries) add(p *corev1.Pod, name string, values []string) {
	allowed := corev1.ResourceList{}
	for c := range pod.Containers(&p.Spec) {
		if c.Name == name {
			allowed = c.Resources.Limits
		}
	}
	l.memory(metav1.Time{}, float64(allowed.Memory().Value()), values...)
	l.period(metav1.Time{}, l.periodMicroseconds, values...)
	if cpu := allowed.Cpu(); !cpu.IsZero() && !l.unlimitedCPU {
		l.quota(metav1.Time{}, cpu.AsApproximateFloat64()*l.periodMicroseconds, values...)
	}
}
