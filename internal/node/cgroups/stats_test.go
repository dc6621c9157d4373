package cgroups

import (
	"testing"

	"github.com/opencontainers/cgroups"
	"github.com/stretchr/testify/require"
)

// TestPodStats: the same from the counters of both versions.
func TestPodStats(t *testing.T) {
	for version, memory := range map[string]map[string]uint64{
		"first": {
			"rss": 1, "total_rss": 400, "inactive_file": 1, "total_inactive_file": 300,
			"pgfault": 1, "total_pgfault": 70, "pgmajfault": 1, "total_pgmajfault": 7,
		},
		"second": {"anon": 400, "inactive_file": 300, "pgfault": 70, "pgmajfault": 7},
	} {
		s := cgroups.NewStats()
		s.CpuStats.CpuUsage.TotalUsage, s.PidsStats.Current = 5e9, 3
		s.MemoryStats.Usage.Usage, s.MemoryStats.Stats = 900, memory
		require.Equal(t, PodStats{
			CPUNanoseconds: 5e9, UsageBytes: 900, WorkingSetBytes: 600, RSSBytes: 400, PageFaults: 70, MajorPageFaults: 7, Processes: 3,
		}, podStats(s), version)
	}
}
