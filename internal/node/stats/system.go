package stats

import (
	"context"
	"errors"
	"fmt"
	"time"

	ocicgroups "github.com/opencontainers/cgroups"
	"github.com/prometheus/procfs"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"nodelet.dev/nodelet/internal/node/cgroups"
)

// measureSystem adds the system containers: the agent, and all pods together.
func (p *Provider) measureSystem(ctx context.Context, m *measurement) error {
	agentErr := p.measureAgent(m)
	all, known, err := p.Cgroups.StatsOfAll(ctx)
	if known {
		n := &m.summary.Node
		pods := statsapi.ContainerStats{
			Name: statsapi.SystemContainerPods, StartTime: n.StartTime,
			CPU: p.cpu(m, statsapi.SystemContainerPods, cpuSample{m.at, all.CPUNanoseconds}), Memory: cgroupMemory(all, m.at),
		}
		pods.Swap, pods.IO = swapAndPressure(all, pods.CPU, pods.Memory)
		n.SystemContainers = append(n.SystemContainers, pods)
	}
	return errors.Join(agentErr, err)
}

// measureAgent measures the process. Its cgroup may be a login session, or the whole machine.
func (p *Provider) measureAgent(m *measurement) error {
	self, err := p.proc.Self()
	if err != nil {
		return fmt.Errorf("cannot measure the agent: %w", err)
	}
	stat, statErr := self.Stat()
	status, err := self.NewStatus()
	if err := errors.Join(statErr, err); err != nil {
		return fmt.Errorf("cannot measure the agent: %w", err)
	}
	const tick = 10 * time.Millisecond // USER_HZ
	n, at := &m.summary.Node, metav1.NewTime(m.at)
	n.SystemContainers = append(n.SystemContainers, statsapi.ContainerStats{
		Name:      statsapi.SystemContainerKubelet,
		StartTime: metav1.NewTime(n.StartTime.Add(time.Duration(stat.Starttime) * tick)),
		CPU:       p.cpu(m, statsapi.SystemContainerKubelet, cpuSample{m.at, uint64(stat.CPUTime() * float64(time.Second))}),
		Memory: &statsapi.MemoryStats{
			Time: at, UsageBytes: &status.VmRSS, WorkingSetBytes: &status.VmRSS, RSSBytes: &status.RssAnon,
			PageFaults: new(uint64(stat.MinFlt + stat.MajFlt)), MajorPageFaults: new(uint64(stat.MajFlt)),
		},
		Swap: &statsapi.SwapStats{Time: at, SwapUsageBytes: &status.VmSwap},
	})
	return nil
}

func cgroupMemory(s cgroups.Stats, at time.Time) *statsapi.MemoryStats {
	return &statsapi.MemoryStats{
		Time: metav1.NewTime(at), UsageBytes: &s.UsageBytes, WorkingSetBytes: &s.WorkingSetBytes, RSSBytes: &s.RSSBytes,
		PageFaults: &s.PageFaults, MajorPageFaults: &s.MajorPageFaults, AvailableBytes: remaining(s.LimitBytes, s.WorkingSetBytes),
	}
}

// remaining returns nil without a limit.
func remaining(limit *uint64, used uint64) *uint64 {
	if limit == nil {
		return nil
	}
	return new(*limit - min(*limit, used))
}

// swapAndPressure adds a group's pressure to its CPU and memory statistics, and returns those of swap and I/O.
func swapAndPressure(s cgroups.Stats, cpu *statsapi.CPUStats, memory *statsapi.MemoryStats) (*statsapi.SwapStats, *statsapi.IOStats) {
	cpu.PSI, memory.PSI = cgroupPressure(s.Pressure.CPU), cgroupPressure(s.Pressure.Memory)
	swap := &statsapi.SwapStats{Time: memory.Time, SwapUsageBytes: &s.SwapBytes, SwapAvailableBytes: remaining(s.SwapLimitBytes, s.SwapBytes)}
	return swap, ioStats(cgroupPressure(s.Pressure.IO), memory.Time)
}

// ioStats returns nil without pressure, which is all that the summary has about I/O.
func ioStats(pressure *statsapi.PSIStats, at metav1.Time) *statsapi.IOStats {
	if pressure == nil {
		return nil
	}
	return &statsapi.IOStats{Time: at, PSI: pressure}
}

func cgroupPressure(s *ocicgroups.PSIStats) *statsapi.PSIStats {
	if s == nil {
		return nil
	}
	data := func(d ocicgroups.PSIData) statsapi.PSIData {
		return statsapi.PSIData{Total: d.Total, Avg10: d.Avg10, Avg60: d.Avg60, Avg300: d.Avg300}
	}
	return &statsapi.PSIStats{Some: data(s.Some), Full: data(s.Full)}
}

// nodePressure returns nil if the kernel has no pressure stall information.
func (p *Provider) nodePressure(resource string) *statsapi.PSIStats {
	s, err := p.proc.PSIStatsForResource(resource)
	if err != nil {
		return nil
	}
	data := func(l *procfs.PSILine) statsapi.PSIData {
		if l == nil { // older kernels have no "full" line for the CPU
			return statsapi.PSIData{}
		}
		return statsapi.PSIData{Total: l.Total, Avg10: l.Avg10, Avg60: l.Avg60, Avg300: l.Avg300}
	}
	return &statsapi.PSIStats{Some: data(s.Some), Full: data(s.Full)}
}
