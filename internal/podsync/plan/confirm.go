package plan

import (
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// What a kernel or a runtime makes of a size is not always what was asked.
const (
	leastShares  = 2         // cpu.shares cannot be less, so a request cannot either
	leastQuota   = 10        // thousandths of a core: the least quota of a period of 100 ms
	memoryRounds = 64 * 1024 // the biggest page of a kernel, to which a limit is rounded down
)

// confirms reports whether what a runtime says of a container can be what was
// asked for, of one resource or of both when the name is empty. Requests of
// memory reach no runtime.
func confirms(said *corev1.ResourceRequirements, want pod.Resources, name corev1.ResourceName) bool {
	if name != corev1.ResourceMemory {
		request, limit := said.Requests.Cpu().MilliValue(), said.Limits.Cpu().MilliValue()
		if !sameWeight(request, want.CPURequest) || max(limit, minimum(want.CPULimit)) != max(want.CPULimit, minimum(want.CPULimit)) {
			return false
		}
	}
	if name != corev1.ResourceCPU {
		if less := want.MemoryLimit - said.Limits.Memory().Value(); less < 0 || less >= memoryRounds {
			return false
		}
	}
	return true
}

// minimum is the least limit that a kernel takes, and none where none is asked.
func minimum(limit int64) int64 {
	if limit == 0 {
		return 0
	}
	return leastQuota
}

// sameWeight reports whether two requests come out as one cpu.weight: with the
// unified hierarchy a runtime may know no more than that.
func sameWeight(a, b int64) bool {
	weight := func(milli int64) int64 {
		shares := min(max(milli*1024/1000, leastShares), 262144)
		return 1 + (shares-leastShares)*9999/262142
	}
	return weight(a) == weight(b)
}
