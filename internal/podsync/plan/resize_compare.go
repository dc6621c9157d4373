package plan

import (
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// The kernel and the runtime clamp and round the requested resources.
const (
	minShares        = 2         // the minimum of cpu.shares
	minMilliCPULimit = 10        // the minimum CFS quota for a period of 100 ms
	maxPageSize      = 64 * 1024 // memory limits are rounded down to the page size
)

// resourcesMatch reports whether the resources reported by the runtime equal the desired ones, allowing for rounding.
// An empty name compares both CPU and memory. Memory requests are never sent to the runtime.
func resourcesMatch(actual *corev1.ResourceRequirements, desired pod.Resources, name corev1.ResourceName) bool {
	if name != corev1.ResourceMemory {
		request, limit := actual.Requests.Cpu().MilliValue(), actual.Limits.Cpu().MilliValue()
		floor := minCPULimit(desired.CPULimit)
		if !sameCPUWeight(request, desired.CPURequest) || max(limit, floor) != max(desired.CPULimit, floor) {
			return false
		}
	}
	if name != corev1.ResourceCPU {
		if diff := desired.MemoryLimit - actual.Limits.Memory().Value(); diff < 0 || diff >= maxPageSize {
			return false
		}
	}
	return true
}

// minCPULimit returns the lowest CPU limit that the kernel accepts, or 0 if there is no limit.
func minCPULimit(limit int64) int64 {
	if limit == 0 {
		return 0
	}
	return minMilliCPULimit
}

// sameCPUWeight reports whether two CPU requests map to the same cpu.weight, which may be all that the runtime knows
// under cgroup v2.
func sameCPUWeight(a, b int64) bool {
	weight := func(milli int64) int64 {
		shares := min(max(milli*1024/1000, minShares), 262144)
		return 1 + (shares-minShares)*9999/262142
	}
	return weight(a) == weight(b)
}
