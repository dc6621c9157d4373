package cgroups

import (
	"cmp"
	"context"

	"github.com/opencontainers/cgroups"
	corev1 "k8s.io/api/core/v1"
)

// PodStats are the counters of a pod's group.
type PodStats struct {
	// CPUNanoseconds is the time on processors since the group was made.
	CPUNanoseconds uint64
	// UsageBytes is the memory in use, WorkingSetBytes that without the file pages that the kernel
	// gives up first, and RSSBytes what is not of files.
	UsageBytes, WorkingSetBytes, RSSBytes uint64
	PageFaults, MajorPageFaults           uint64
	Processes                             uint64
	// PID is the first process of the pod, which is that of its sandbox; zero when none runs.
	PID int
}

// StatsOfPod reads the counters of a pod. known is false when it has no group.
func (m *Manager) StatsOfPod(ctx context.Context, p *corev1.Pod) (s PodStats, known bool, err error) {
	return measure(ctx, m, PodName(m.root, p), m.kernel.stats)
}

func (l *linux) stats(n Name, d Driver) (PodStats, error) {
	m, err := l.groupOf(config(n, d, &cgroups.Resources{SkipDevices: true}))
	if err != nil {
		return PodStats{}, err
	}
	s, err := m.Stats(&cgroups.StatsOptions{Controllers: cgroups.CPU | cgroups.Memory | cgroups.Pids})
	if err != nil {
		return PodStats{}, err
	}
	out := podStats(s)
	pids, err := l.pids(n, d)
	if len(pids) > 0 {
		out.PID = pids[0]
	}
	return out, err
}

// podStats knows the words of both versions of control groups: the first one has those of a group
// itself, and totals with all that is below it.
func podStats(s *cgroups.Stats) PodStats {
	memory := s.MemoryStats.Stats
	used := s.MemoryStats.Usage.Usage
	idle := cmp.Or(memory["total_inactive_file"], memory["inactive_file"])
	return PodStats{
		CPUNanoseconds: s.CpuStats.CpuUsage.TotalUsage,
		UsageBytes:     used, WorkingSetBytes: used - min(used, idle), RSSBytes: cmp.Or(memory["total_rss"], memory["anon"]),
		PageFaults:      cmp.Or(memory["total_pgfault"], memory["pgfault"]),
		MajorPageFaults: cmp.Or(memory["total_pgmajfault"], memory["pgmajfault"]),
		Processes:       s.PidsStats.Current,
	}
}
