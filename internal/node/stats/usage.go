package stats

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/procfs"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/node/cgroups"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime"
)

// defaultInterface is the pod interface whose totals are reported.
const defaultInterface = "eth0"

func (p *Provider) measureNode(m *measurement) error {
	n := &m.summary.Node
	n.NodeName = p.Node
	stat, err := p.proc.Stat()
	if err != nil {
		return fmt.Errorf("cannot measure CPU usage: %w", err)
	}
	n.StartTime = metav1.Unix(int64(stat.BootTime), 0)
	c := stat.CPUTotal
	busy := c.User + c.Nice + c.System + c.IRQ + c.SoftIRQ + c.Steal
	n.CPU = p.cpu(m, "", cpuSample{m.at, uint64(busy * float64(time.Second))})
	memory, err := p.proc.Meminfo()
	if err != nil {
		return fmt.Errorf("cannot measure the memory: %w", err)
	}
	n.Memory = memoryOf(memory, m.at)
	n.CPU.PSI, n.Memory.PSI, n.IO = p.nodePressure("cpu"), p.nodePressure("memory"), ioStats(p.nodePressure("io"), n.Memory.Time)
	if total, free := memory.SwapTotalBytes, memory.SwapFreeBytes; total != nil && free != nil {
		n.Swap = &statsapi.SwapStats{Time: n.Memory.Time, SwapAvailableBytes: free, SwapUsageBytes: remaining(total, *free)}
	}
	interfaces, err := p.proc.NetDev()
	if err != nil {
		return fmt.Errorf("cannot measure the network: %w", err)
	}
	m.cadvisor.Node = externalInterfaces(interfaces)
	n.Network = networkOf(m.cadvisor.Node, m.at)
	return nil
}

// memoryOf uses host-wide figures, because cgroup v2 has none for the root.
func memoryOf(info procfs.Meminfo, at time.Time) *statsapi.MemoryStats {
	total := ptr.Deref(info.MemTotalBytes, 0)
	used := total - min(total, ptr.Deref(info.MemFreeBytes, 0))
	workingSet := used - min(used, ptr.Deref(info.InactiveFileBytes, 0))
	return &statsapi.MemoryStats{
		Time: metav1.NewTime(at), AvailableBytes: new(total - workingSet), UsageBytes: &used, WorkingSetBytes: &workingSet,
		RSSBytes: new(ptr.Deref(info.AnonPagesBytes, 0)),
	}
}

// externalInterfaces returns the interfaces sorted by name, without loopback and the host-side veth interfaces of pods.
func externalInterfaces(lines procfs.NetDev) (out []procfs.NetDevLine) {
	for _, name := range slices.Sorted(maps.Keys(lines)) {
		if name != "lo" && !strings.HasPrefix(name, "veth") {
			out = append(out, lines[name])
		}
	}
	return out
}

// networkOf returns nil without interfaces.
func networkOf(lines []procfs.NetDevLine, at time.Time) *statsapi.NetworkStats {
	out := &statsapi.NetworkStats{Time: metav1.NewTime(at)}
	var busiest procfs.NetDevLine
	for _, line := range lines {
		out.Interfaces = append(out.Interfaces, interfaceOf(line))
		if line.Name == defaultInterface || busiest.Name != defaultInterface && line.RxBytes >= busiest.RxBytes {
			busiest = line
		}
	}
	if len(out.Interfaces) == 0 {
		return nil
	}
	out.InterfaceStats = interfaceOf(busiest)
	return out
}

func interfaceOf(l procfs.NetDevLine) statsapi.InterfaceStats {
	return statsapi.InterfaceStats{Name: l.Name, RxBytes: &l.RxBytes, RxErrors: &l.RxErrors, TxBytes: &l.TxBytes, TxErrors: &l.TxErrors}
}

// runningContainers returns the running containers by name. The runtime also reports exited instances.
func runningContainers(all []runtime.ContainerUsage) []runtime.ContainerUsage {
	all = slices.DeleteFunc(all, func(c runtime.ContainerUsage) bool { return c.MeasuredAt.IsZero() })
	slices.SortFunc(all, func(a, b runtime.ContainerUsage) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(b.Attempt, a.Attempt))
	})
	return slices.CompactFunc(all, func(a, b runtime.ContainerUsage) bool { return a.Name == b.Name })
}

// podStats assembles a pod's statistics. Without a pod cgroup, it sums the containers.
func (p *Provider) podStats(
	m *measurement, apiPod *corev1.Pod, used []runtime.ContainerUsage, group cgroups.PodStats, hasCgroup bool,
) statsapi.PodStats {
	out := statsapi.PodStats{
		PodRef:     statsapi.PodReference{Name: apiPod.Name, Namespace: apiPod.Namespace, UID: string(apiPod.UID)},
		StartTime:  ptr.Deref(apiPod.Status.StartTime, metav1.Time{}),
		Containers: []statsapi.ContainerStats{},
	}
	var sum cgroups.Stats
	counters := PodCounters{Containers: map[string]cgroups.Stats{}}
	for _, c := range used {
		stats := p.containerStats(m, apiPod, c)
		if s, known := group.Containers[c.ID]; known {
			stats.Swap, stats.IO = swapAndPressure(s, stats.CPU, stats.Memory)
			counters.Containers[c.Name] = s
			m.cadvisor.addDevicePaths(s)
		}
		out.Containers = append(out.Containers, stats)
		sum.CPUNanoseconds += c.CPUNanoseconds
		sum.UsageBytes += c.UsedMemoryBytes
		sum.WorkingSetBytes += *stats.Memory.WorkingSetBytes
		sum.RSSBytes += c.RSSBytes
		sum.PageFaults += c.PageFaults
		sum.MajorPageFaults += c.MajorPageFaults
	}
	if hasCgroup {
		sum = group.Stats
	}
	out.CPU = p.cpu(m, string(apiPod.UID), cpuSample{m.at, sum.CPUNanoseconds})
	out.Memory = cgroupMemory(sum, m.at)
	if hasCgroup {
		out.ProcessStats = &statsapi.ProcessStats{ProcessCount: &sum.Processes}
		out.Swap, out.IO = swapAndPressure(sum, out.CPU, out.Memory)
	}
	if group.PID != 0 && !apiPod.Spec.HostNetwork {
		counters.Interfaces = p.podNetwork(group.PID)
		out.Network = networkOf(counters.Interfaces, m.at)
	}
	m.cadvisor.Pods[apiPod.UID] = counters
	return out
}

// podNetwork reads the network counters of a process, or returns nil if it has exited.
func (p *Provider) podNetwork(pid int) []procfs.NetDevLine {
	process, err := p.proc.Proc(pid)
	if err != nil {
		return nil
	}
	lines, err := process.NetDev()
	if err != nil {
		return nil
	}
	return externalInterfaces(lines)
}

func (p *Provider) containerStats(m *measurement, apiPod *corev1.Pod, c runtime.ContainerUsage) statsapi.ContainerStats {
	at := metav1.NewTime(m.at)
	workingSet := uint64Ptr(c.MemoryBytes)
	out := statsapi.ContainerStats{
		Name: c.Name, StartTime: containerStartTime(apiPod, c.Name), CPU: p.cpu(m, c.ID, cpuSample{c.MeasuredAt, c.CPUNanoseconds}),
		Memory: &statsapi.MemoryStats{
			Time: at, UsageBytes: &c.UsedMemoryBytes, WorkingSetBytes: workingSet, RSSBytes: &c.RSSBytes,
			PageFaults: &c.PageFaults, MajorPageFaults: &c.MajorPageFaults,
		},
		// WrittenBytes and WrittenInodes are the disk usage of the writable layer.
		Rootfs: &statsapi.FsStats{Time: at, UsedBytes: uint64Ptr(c.WrittenBytes), InodesUsed: uint64Ptr(c.WrittenInodes)},
	}
	for i := range apiPod.Spec.Containers {
		limit, limited := apiPod.Spec.Containers[i].Resources.Limits[corev1.ResourceMemory]
		if limited && apiPod.Spec.Containers[i].Name == c.Name {
			out.Memory.AvailableBytes = uint64Ptr(limit.Value() - c.MemoryBytes)
		}
	}
	return out
}

// containerStartTime returns a running container's start time from the pod status.
func containerStartTime(p *corev1.Pod, name string) metav1.Time {
	if running := pod.StatusOf(&p.Status, name).State.Running; running != nil {
		return running.StartedAt
	}
	return metav1.Time{}
}

// uint64Ptr converts to the stats API's type, clamping at zero.
func uint64Ptr(n int64) *uint64 { return new(uint64(max(0, n))) }
