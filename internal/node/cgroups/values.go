package cgroups

import (
	"maps"
	"slices"
	"strconv"

	"github.com/opencontainers/cgroups"
	corev1 "k8s.io/api/core/v1"
	resourcehelper "k8s.io/component-helpers/resource"
	"k8s.io/kubectl/pkg/util/qos"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/convert"
)

// Values are the limits of a cgroup. Zero means unlimited unless noted.
type Values struct {
	Shares      int64 // cpu.shares; zero leaves them unchanged
	QuotaMicros int64 // CFS quota
	// PeriodMicros is the CFS period. Zero means 100 ms.
	PeriodMicros int64
	MemoryBytes  int64
	// These are memory.min, memory.low and memory.high. They are ignored if unsupported.
	MinBytes, LowBytes, HighBytes int64
	Pids                          int64
	// Hugepages are the limits in bytes by page size, such as 2MB. Other sizes are unlimited.
	Hugepages map[string]int64
}

// Machine describes the host's cgroup support.
type Machine struct {
	V2 bool
	// HugepageSizes are the sizes that can be limited, as 2MB.
	HugepageSizes []string
	Features      Features
}

// PodValues returns the limits of a pod's cgroup, including the RuntimeClass overhead.
func PodValues(p *corev1.Pod, resources pod.Resources, o Options, m Machine) Values {
	overhead := pod.ResourcesOf(&corev1.ResourceRequirements{Requests: p.Spec.Overhead})
	v := Values{Shares: convert.Shares(resources.CPURequest + overhead.CPURequest), Pids: max(o.PodPidsLimit, 0)}
	if resources.CPULimit > 0 {
		v.QuotaMicros, v.PeriodMicros = o.CPU.Quota(resources.CPULimit+overhead.CPURequest), o.CPU.PeriodMicros
	}
	if resources.MemoryLimit > 0 {
		v.MemoryBytes = resources.MemoryLimit + overhead.MemoryRequest
	}
	// memory.high is set on the pod only with pod-level resources, and otherwise on each container.
	request := resources.MemoryRequest + overhead.MemoryRequest
	if resourcehelper.IsPodLevelResourcesSet(p) {
		v.HighBytes = o.Memory.High(request, v.MemoryBytes)
	}
	v.MinBytes, v.LowBytes = o.Memory.Reserved(p, request)
	v.Hugepages = hugepages(p, m.HugepageSizes)
	return v
}

// hugepages returns a limit for each supported page size, zero for those that the pod did not request.
func hugepages(p *corev1.Pod, sizes []string) map[string]int64 {
	if len(sizes) == 0 {
		return nil
	}
	out := map[string]int64{}
	for _, size := range sizes {
		out[size] = 0
	}
	for name, q := range resourcehelper.PodLimits(p, resourcehelper.PodResourcesOptions{}) {
		if text, is := pod.HugePageSize(name); is {
			if size := convert.PageSize(text); slices.Contains(sizes, size) {
				out[size] = q.Value()
			}
		}
	}
	return out
}

// qosRequests is the total requests that determine the QoS cgroups' settings.
type qosRequests struct {
	milliCPU int64 // requested by Burstable pods
	// memory.min of Guaranteed pods and memory.low of Burstable pods, in bytes.
	min, low int64
}

func qosRequestsOf(p *corev1.Pod, policy convert.MemoryPolicy) qosRequests {
	requests := resourcehelper.PodRequests(p, resourcehelper.PodResourcesOptions{})
	var r qosRequests
	if qos.GetPodQOS(p) == corev1.PodQOSBurstable {
		r.milliCPU = requests.Cpu().MilliValue()
	}
	r.min, r.low = policy.Reserved(p, requests.Memory().Value())
	return r
}

// replace returns the total with one pod's requests replaced.
func (r qosRequests) replace(before, after qosRequests) qosRequests {
	return qosRequests{
		milliCPU: r.milliCPU - before.milliCPU + after.milliCPU,
		min:      r.min - before.min + after.min,
		low:      r.low - before.low + after.low,
	}
}

// burstableValues returns the values of the Burstable QoS cgroup.
func (r qosRequests) burstableValues() Values {
	return Values{Shares: convert.Shares(r.milliCPU), LowBytes: r.low}
}

// rootValues returns the root cgroup's values. A cgroup's memory protection is capped by its ancestors'.
func (r qosRequests) rootValues(node Values) Values {
	node.MinBytes, node.LowBytes = r.min+r.low, r.low
	return node
}

// resources converts v to the library's type.
func (v Values) resources(m Machine) *cgroups.Resources {
	r := &cgroups.Resources{
		// The runtime sets device rules per container.
		SkipDevices: true, SkipFreezeOnSet: true,
		CpuQuota: v.QuotaMicros, CpuPeriod: uint64(convert.CPUPolicy{PeriodMicros: v.PeriodMicros}.Period()), Memory: v.MemoryBytes,
		MemoryCheckBeforeUpdate: m.V2 && v.MemoryBytes > 0, // a limit below the usage would cause an OOM kill
	}
	if v.QuotaMicros == 0 {
		r.CpuQuota = -1
	}
	if v.MemoryBytes == 0 {
		r.Memory = -1
	}
	if m.V2 {
		r.CpuWeight = cgroups.ConvertCPUSharesToCgroupV2Value(uint64(max(v.Shares, 0)))
	} else {
		r.CpuShares = uint64(max(v.Shares, 0))
	}
	r.Unified = v.unified(m.Features)
	if v.Pids > 0 {
		r.PidsLimit = &v.Pids
	}
	for _, size := range slices.Sorted(maps.Keys(v.Hugepages)) {
		r.HugetlbLimit = append(r.HugetlbLimit, &cgroups.HugepageLimit{Pagesize: size, Limit: uint64(max(v.Hugepages[size], 0))})
	}
	return r
}

// unified returns the v2 files that the library has no field for, or nil. Defaults are written too, to undo an earlier
// policy.
func (v Values) unified(supported Features) map[string]string {
	files := map[string]string{}
	if supported.MemoryProtection {
		files[convert.FileMin], files[convert.FileLow] = strconv.FormatInt(v.MinBytes, 10), strconv.FormatInt(v.LowBytes, 10)
	}
	if supported.MemoryHigh {
		files[convert.FileHigh] = "max"
		if v.HighBytes > 0 {
			files[convert.FileHigh] = strconv.FormatInt(v.HighBytes, 10)
		}
	}
	if len(files) == 0 {
		return nil
	}
	return files
}
