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
	// maxQuota keeps the arithmetic of a quota that others wrote inside int64.
	maxQuota = math.MaxInt64 / 1000
)

// Scores by which the kernel chooses what it kills. The margins keep a burstable pod between the other classes.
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

// CPUPolicy says how limits of CPU time are kept.
type CPUPolicy struct {
	// Unlimited says that they are not.
	Unlimited bool
	// PeriodMicros is the time that a quota is for; zero means 100 ms.
	PeriodMicros int64
}

// Period returns the time that a quota is for in microseconds.
func (c CPUPolicy) Period() int64 { return cmp.Or(c.PeriodMicros, periodMicros) }

// Quota returns the CPU quota in microseconds for each period for a limit of
// milliCPU, zero for none.
func (c CPUPolicy) Quota(milliCPU int64) int64 {
	if milliCPU <= 0 || c.Unlimited {
		return 0
	}
	return max(min(milliCPU, maxQuota/c.Period())*c.Period()/1000, minQuota)
}

// Tells reports whether a quota tells the limit that it was made from. None does not, and
// for another time the kernel's least one is that of other limits.
func (c CPUPolicy) Tells() bool { return !c.Unlimited && c.Period() == periodMicros }

// ContainerResources returns the cgroup settings of a container: when it is made,
// and when it is resized.
func ContainerResources(p *corev1.Pod, c *corev1.Container, kind pod.Kind, node Node) *runtimeapi.LinuxContainerResources {
	r := linuxResources(pod.ResourcesOfContainer(&p.Spec, c), node.CPU)
	r.OomScoreAdj = OOMScoreAdj(p, c, kind, node)
	r.Unified = unified(p, c, node)
	r.HugepageLimits = hugepageLimits(p, c, node.HugepageSizes)
	return r
}

// hugepageLimits returns how much a container may have in huge pages of each size: what
// it says itself, else what its pod says as a whole, else nothing. The group of
// the pod lets through what the other containers may have.
func hugepageLimits(p *corev1.Pod, c *corev1.Container, sizes []string) []*runtimeapi.HugepageLimit {
	limits := map[string]uint64{}
	for _, size := range sizes {
		limits[size] = 0
	}
	set := func(from corev1.ResourceList) {
		for name, q := range from {
			if size, is := pod.HugepagesOf(name); is {
				limits[PageSize(size)] = uint64(max(q.Value(), 0)) //nolint:gosec // not negative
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

// PageSize writes 2Mi as the kernel does: 2MB.
func PageSize(size string) string { return strings.TrimSuffix(size, "i") + "B" }

// linuxResources translates sizes.
func linuxResources(s pod.Resources, cpu CPUPolicy) *runtimeapi.LinuxContainerResources {
	return &runtimeapi.LinuxContainerResources{
		CpuShares:          Shares(s.CPURequest),
		CpuQuota:           cpu.Quota(s.CPULimit),
		CpuPeriod:          cpu.Period(),
		MemoryLimitInBytes: max(s.MemoryLimit, 0),
	}
}

// OOMScoreAdj returns the score of a container, raised to what the
// machine allows.
func OOMScoreAdj(p *corev1.Pod, c *corev1.Container, kind pod.Kind, node Node) int64 {
	score := ownScore(p, c, node)
	if kind == pod.KindSidecar {
		// A sidecar must not be killed before the containers that it serves.
		for i := range p.Spec.Containers {
			score = min(score, ownScore(p, &p.Spec.Containers[i], node))
		}
	}
	return max(score, node.MinOOMScoreAdj)
}

func ownScore(p *corev1.Pod, c *corev1.Container, node Node) int64 {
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
	// Whole thousandths of the capacity first: a request may be too big to multiply.
	share := (float64(request.Value()) + shareOfPod(p)) / float64(capacity)
	score := oomBestEffort - int64(math.Min(share, 1)*1000)
	return min(max(score, oomBurstableMin), oomBurstableMax)
}

// shareOfPod returns what a container has of the memory that its pod asks for as a
// whole and no container asks for: each has the same of it.
func shareOfPod(p *corev1.Pod) float64 {
	if p.Spec.Resources == nil {
		return 0
	}
	request, asks := p.Spec.Resources.Requests[corev1.ResourceMemory]
	of := resourcehelper.PodRequests(p, resourcehelper.PodResourcesOptions{ExcludeOverhead: true, SkipPodLevelResources: true})
	n := len(p.Spec.Containers)
	for i := range p.Spec.InitContainers {
		if pod.IsSidecar(&p.Spec.InitContainers[i]) {
			n++
		}
	}
	if rest := request.Value() - of.Memory().Value(); asks && rest > 0 && n > 0 {
		return float64(rest) / float64(n)
	}
	return 0
}

// PodResources returns what the pod as a whole may use, and what its runtime
// class takes beside that, nil for nothing.
func PodResources(p *corev1.Pod, sizes pod.Resources, cpu CPUPolicy) (resources, overhead *runtimeapi.LinuxContainerResources) {
	if len(p.Spec.Overhead) > 0 {
		overhead = linuxResources(pod.ResourcesOf(&corev1.ResourceRequirements{Requests: p.Spec.Overhead, Limits: p.Spec.Overhead}), cpu)
	}
	return linuxResources(sizes, cpu), overhead
}
