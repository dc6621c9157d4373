package convert

import (
	"strconv"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/kubectl/pkg/util/qos"

	"nodelet.dev/nodelet/internal/pod"
)

// MemoryPolicy holds the cgroup v2 memory settings other than the limit. It is zero on cgroup v1.
type MemoryPolicy struct {
	// OOMGroup makes the OOM killer kill all of a container's processes.
	OOMGroup bool
	// LimitsSwap is set if the node supports memory.swap.max. Containers then get no swap or, if swapBehavior is
	// LimitedSwap, a share of SwapBytes.
	LimitsSwap  bool
	LimitedSwap bool
	SwapBytes   int64
	// NoSwapForStaticPods treats the bare Pods of the agent's manifests as critical, as the kubelet does.
	NoSwapForStaticPods bool
	// ThrottlingFactor places memory.high between the request and the limit. Zero disables throttling.
	ThrottlingFactor float64
	// Reserves is set if the node supports memory.min and memory.low. Both values are zero unless TieredReservation is set.
	Reserves          bool
	TieredReservation bool
}

// Interface files of the cgroup v2 memory controller.
const (
	FileOOMGroup = "memory.oom.group"
	FileSwapMax  = "memory.swap.max"
	FileHigh     = "memory.high"
	FileLow      = "memory.low"
	FileMin      = "memory.min"
)

// cgroupV2Settings returns the cgroup v2 settings that have no CRI field, or nil.
func cgroupV2Settings(p *corev1.Pod, c *corev1.Container, node Node) map[string]string {
	files := map[string]string{}
	if node.Memory.OOMGroup {
		files[FileOOMGroup] = "1"
	}
	if node.Memory.LimitsSwap {
		files[FileSwapMax] = strconv.FormatInt(swapLimit(p, c, node), 10)
	}
	if node.Memory.Reserves {
		minimum, low := node.Memory.Reserved(p, pod.ResourcesOf(&c.Resources).MemoryRequest)
		files[FileMin], files[FileLow] = strconv.FormatInt(minimum, 10), strconv.FormatInt(low, 10)
	}
	if high := memoryHigh(p, c, node); high > 0 {
		files[FileHigh] = strconv.FormatInt(high, 10)
	}
	if len(files) == 0 {
		return nil
	}
	return files
}

// swapLimit returns a container's share of swap. It is zero unless the pod is Burstable and not critical, and the
// container has a memory request below its limit.
func swapLimit(p *corev1.Pod, c *corev1.Container, node Node) int64 {
	resources := pod.ResourcesOf(&c.Resources)
	total := node.MemoryCapacityBytes
	critical := pod.Critical(p) || node.Memory.NoSwapForStaticPods && pod.IsBareManifest(p)
	if !node.Memory.LimitedSwap || total <= 0 || resources.MemoryRequest <= 0 || resources.MemoryRequest == resources.MemoryLimit ||
		critical || qos.ComputePodQOS(p) != corev1.PodQOSBurstable {
		return 0
	}
	share := float64(min(resources.MemoryRequest, total)) / float64(total)
	return int64(share * float64(node.Memory.SwapBytes))
}

// pageBytes is the granularity of memory accounting.
const pageBytes = 4096

// memoryHigh returns a container's memory.high, or zero for none. A missing limit defaults to node allocatable, unless
// a pod-level limit lets the pod's cgroup throttle instead.
func memoryHigh(p *corev1.Pod, c *corev1.Container, node Node) int64 {
	resources := pod.ResourcesOf(&c.Resources)
	limit := resources.MemoryLimit
	if limit <= 0 {
		if r := p.Spec.Resources; r != nil && r.Limits.Memory().Sign() > 0 {
			return 0
		}
		limit = node.Allocatable.Memory().Value()
	}
	return node.Memory.High(resources.MemoryRequest, limit)
}

// High returns memory.high, or zero for none. A cgroup whose request equals its limit is not throttled.
func (m MemoryPolicy) High(request, limit int64) int64 {
	if m.ThrottlingFactor <= 0 || limit <= request {
		return 0
	}
	high := int64(float64(request)+m.ThrottlingFactor*float64(limit-request)) / pageBytes * pageBytes
	if high <= request {
		return 0
	}
	return high
}

// Reserved returns memory.min and memory.low. With TieredReservation, the request becomes memory.min in a Guaranteed pod,
// and memory.low in any other pod.
func (m MemoryPolicy) Reserved(p *corev1.Pod, request int64) (minimum, low int64) {
	switch {
	case !m.TieredReservation || request <= 0:
		return 0, 0
	case qos.ComputePodQOS(p) == corev1.PodQOSGuaranteed:
		return request, 0
	default:
		return 0, request
	}
}
