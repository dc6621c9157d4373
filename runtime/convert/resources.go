package convert

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	resourcehelper "k8s.io/component-helpers/resource"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	"k8s.io/kubectl/pkg/util/qos"

	"nodelet.dev/nodelet/internal/pod"
)

// Limits of the kernel and the period that Kubernetes uses.
const (
	sharesPerCPU = 1024
	minShares    = 2
	maxShares    = 262144
	periodMicros = 100_000
	minQuota     = 1000
	// maxQuota prevents overflow when converting a quota.
	maxQuota = math.MaxInt64 / 1000
)

// oom_score_adj by QoS class. Burstable stays strictly between the other two.
const (
	oomGuaranteed   = -997
	oomBestEffort   = 1000
	oomBurstableMin = 1000 + oomGuaranteed
	oomBurstableMax = oomBestEffort - 1
)

// Shares returns the cpu.shares for a request of milliCPU.
func Shares(milliCPU int64) int64 {
	switch {
	case milliCPU <= 0:
		return minShares
	case milliCPU > maxShares:
		return maxShares
	}
	return min(max(milliCPU*sharesPerCPU/1000, minShares), maxShares)
}

// CPUPolicy configures the CFS quota that enforces CPU limits.
type CPUPolicy struct {
	// Unlimited disables the quota.
	Unlimited bool
	// PeriodMicros is the CFS period. Zero means 100 ms.
	PeriodMicros int64
}

// Period returns the CFS period in microseconds.
func (c CPUPolicy) Period() int64 { return cmp.Or(c.PeriodMicros, periodMicros) }

// Quota converts a limit of milliCPU to microseconds of CPU time per period. Zero means no quota.
func (c CPUPolicy) Quota(milliCPU int64) int64 {
	if milliCPU <= 0 || c.Unlimited {
		return 0
	}
	return max(min(milliCPU, maxQuota/c.Period())*c.Period()/1000, minQuota)
}

// Reversible reports whether a limit can be recovered from its quota. That is impossible if quotas are disabled, or if a
// custom period changes which limits round up to the minimum quota.
func (c CPUPolicy) Reversible() bool { return !c.Unlimited && c.Period() == periodMicros }

// ContainerResources returns the cgroup settings for creating or resizing a container.
func ContainerResources(p *corev1.Pod, c *corev1.Container, kind ContainerKind, node Node) *runtimeapi.LinuxContainerResources {
	r := linuxResources(pod.ResourcesOfContainer(&p.Spec, c), node.CPU)
	r.OomScoreAdj = OOMScoreAdj(p, c, kind, node)
	r.Unified = cgroupV2Settings(p, c, node)
	r.HugepageLimits = hugepageLimits(p, c, node.HugepageSizes)
	return r
}

// hugepageLimits returns a limit for each page size: the container's limit, or else the pod-level limit, or else zero.
// Without a limit of zero, the container could use the other containers' share of the pod's cgroup.
func hugepageLimits(p *corev1.Pod, c *corev1.Container, sizes []string) []*runtimeapi.HugepageLimit {
	limits := map[string]uint64{}
	for _, size := range sizes {
		limits[size] = 0
	}
	set := func(from corev1.ResourceList) {
		for name, q := range from {
			if size, ok := pod.HugePageSize(name); ok {
				limits[PageSize(size)] = uint64(max(q.Value(), 0))
			}
		}
	}
	if p.Spec.Resources != nil {
		set(p.Spec.Resources.Limits)
	}
	set(c.Resources.Limits)
	var out []*runtimeapi.HugepageLimit
	for _, size := range slices.Sorted(maps.Keys(limits)) {
		out = append(out, &runtimeapi.HugepageLimit{PageSize: size, Limit: limits[size]})
	}
	return out
}

// PageSize converts a size such as "2Mi" to the kernel's notation, "2MB".
func PageSize(size string) string { return strings.TrimSuffix(size, "i") + "B" }

func linuxResources(s Resources, cpu CPUPolicy) *runtimeapi.LinuxContainerResources {
	return &runtimeapi.LinuxContainerResources{
		CpuShares:          Shares(s.CPURequest),
		CpuQuota:           cpu.Quota(s.CPULimit),
		CpuPeriod:          cpu.Period(),
		MemoryLimitInBytes: max(s.MemoryLimit, 0),
	}
}

// OOMScoreAdj returns a container's oom_score_adj, which is at least Node.MinOOMScoreAdj.
func OOMScoreAdj(p *corev1.Pod, c *corev1.Container, kind ContainerKind, node Node) int64 {
	score := qosOOMScore(p, c, node)
	if kind == pod.KindSidecar {
		// A sidecar must not be killed before the containers that it serves.
		for i := range p.Spec.Containers {
			score = min(score, qosOOMScore(p, &p.Spec.Containers[i], node))
		}
	}
	return max(score, node.MinOOMScoreAdj)
}

func qosOOMScore(p *corev1.Pod, c *corev1.Container, node Node) int64 {
	if pod.Priority(p) == pod.NodeCriticalPriority {
		return oomGuaranteed
	}
	switch qos.ComputePodQOS(p) {
	case corev1.PodQOSGuaranteed:
		return oomGuaranteed
	case corev1.PodQOSBestEffort:
		return oomBestEffort
	case corev1.PodQOSBurstable:
	}
	capacity := node.MemoryCapacityBytes
	if capacity <= 0 {
		capacity = node.Allocatable.Memory().Value()
	}
	if capacity <= 0 {
		return oomBurstableMax
	}
	request, ok := c.Resources.Requests[corev1.ResourceMemory]
	if !ok {
		request = c.Resources.Limits[corev1.ResourceMemory]
	}
	// Divide first, so that a huge request cannot overflow.
	share := (float64(request.Value()) + shareOfPod(p)) / float64(capacity)
	score := oomBestEffort - int64(math.Min(share, 1)*1000)
	return min(max(score, oomBurstableMin), oomBurstableMax)
}

// shareOfPod takes the part of the pod-level memory request that no container requests, and returns an equal share per container.
func shareOfPod(p *corev1.Pod) float64 {
	if p.Spec.Resources == nil {
		return 0
	}
	request, ok := p.Spec.Resources.Requests[corev1.ResourceMemory]
	claimed := resourcehelper.PodRequests(p, resourcehelper.PodResourcesOptions{ExcludeOverhead: true, SkipPodLevelResources: true})
	n := len(p.Spec.Containers)
	for i := range p.Spec.InitContainers {
		if pod.IsSidecar(&p.Spec.InitContainers[i]) {
			n++
		}
	}
	if rest := request.Value() - claimed.Memory().Value(); ok && rest > 0 && n > 0 {
		return float64(rest) / float64(n)
	}
	return 0
}

// PodResources returns a sandbox's resources and its RuntimeClass overhead, which is nil if the pod has no overhead. Unlike the pod's
// cgroup, the sandbox gets the sum of the limits even if a container has no limit, because runtimes size a VM from that sum.
func PodResources(p *corev1.Pod, desired Resources, cpu CPUPolicy) (resources, overhead *runtimeapi.LinuxContainerResources) {
	if len(p.Spec.Overhead) > 0 {
		overhead = linuxResources(pod.ResourcesOf(&corev1.ResourceRequirements{Requests: p.Spec.Overhead, Limits: p.Spec.Overhead}), cpu)
	}
	limits := map[string]corev1.ResourceList{}
	for c := range pod.Containers(&p.Spec) {
		limits[c.Name] = c.Resources.Limits
	}
	// PodLimits would omit a limit that some container lacks.
	total := pod.ResourcesOf(&corev1.ResourceRequirements{Limits: resourcehelper.AggregateContainerRequestsFromSource(p, limits)})
	desired.CPULimit, desired.MemoryLimit = cmp.Or(desired.CPULimit, total.CPULimit), cmp.Or(desired.MemoryLimit, total.MemoryLimit)
	return linuxResources(desired, cpu), overhead
}
