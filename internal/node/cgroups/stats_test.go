package cgroups

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/opencontainers/cgroups"
	"github.com/stretchr/testify/require"
)

func writeFiles(t *testing.T, files map[string]string) string {
	t.Helper()
	cgroups.TestMode = true // allow regular files
	t.Cleanup(func() { cgroups.TestMode = false })
	mount := t.TempDir()
	for name, text := range files {
		require.NoError(t, os.MkdirAll(filepath.Join(mount, filepath.Dir(name)), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(mount, name), []byte(text), 0o600))
	}
	return mount
}

// TestReadStats: the files of both cgroup versions give the same counters.
func TestReadStats(t *testing.T) {
	want := Stats{
		CPUNanoseconds: 5e9, Throttling: cgroups.ThrottlingData{Periods: 40, ThrottledPeriods: 30, ThrottledTime: 2e9},
		UsageBytes: 900, WorkingSetBytes: 600, RSSBytes: 400, CacheBytes: 450, SwapBytes: 80, PageFaults: 70, MajorPageFaults: 7, Processes: 3,
		Disks: map[Device]DiskStats{{254, 0}: {Reads: 1, Writes: 2, ReadBytes: 4096, WrittenBytes: 8192}},
	}
	got, err := readStats(writeFiles(t, map[string]string{
		"cpu/p/cpu.stat":          "nr_periods 40\nnr_throttled 30\nthrottled_time 2000000000\n",
		"cpuacct/p/cpuacct.usage": "5000000000\n", "cpuacct/p/cpuacct.stat": "user 300\nsystem 200\n",
		"cpuacct/p/cpuacct.usage_percpu": "5000000000\n",
		"memory/p/memory.stat": "cache 1\nrss 1\nswap 1\ninactive_file 1\npgfault 1\npgmajfault 1\n" +
			"total_cache 450\ntotal_rss 400\ntotal_swap 80\ntotal_inactive_file 300\ntotal_pgfault 70\ntotal_pgmajfault 7\n",
		"memory/p/memory.usage_in_bytes": "900\n", "memory/p/memory.max_usage_in_bytes": "900\n", "memory/p/memory.failcnt": "0\n",
		"memory/p/memory.limit_in_bytes": "9223372036854771712\n", "memory/p/memory.use_hierarchy": "1\n",
		"pids/p/pids.current": "3\n", "pids/p/pids.max": "max\n",
		"blkio/p/blkio.throttle.io_serviced_recursive":      "254:0 Read 1\n254:0 Write 2\n254:0 Sync 3\n254:0 Total 3\nTotal 3\n",
		"blkio/p/blkio.throttle.io_service_bytes_recursive": "254:0 Read 4096\n254:0 Write 8192\n254:0 Total 12288\nTotal 12288\n",
	}), "/p", false)
	require.NoError(t, err)
	require.Equal(t, want, got)

	got, err = readStats(writeFiles(t, map[string]string{
		"p/cpu.stat":       "usage_usec 5000000\nnr_periods 40\nnr_throttled 30\nthrottled_usec 2000000\n",
		"p/memory.stat":    "anon 400\nfile 450\ninactive_file 300\npgfault 70\npgmajfault 7\n",
		"p/memory.current": "900\n", "p/memory.max": "1000\n", "p/memory.swap.current": "80\n", "p/memory.swap.max": "100\n",
		"p/pids.current": "3\n", "p/pids.max": "max\n",
		"p/io.stat":     "254:0 rbytes=4096 wbytes=8192 rios=1 wios=2 dbytes=0 dios=0\n",
		"p/io.pressure": "some avg10=1.25 avg60=0.00 avg300=0.00 total=9\nfull avg10=0.00 avg60=0.00 avg300=0.00 total=5\n",
	}), "/p", true)
	require.NoError(t, err)
	want.LimitBytes, want.SwapLimitBytes = new(uint64(1000)), new(uint64(100))
	want.Pressure.IO = &cgroups.PSIStats{Some: cgroups.PSIData{Avg10: 1.25, Total: 9}, Full: cgroups.PSIData{Total: 5}}
	require.Equal(t, want, got)
}

// kernelWithContainers is a kernel whose groups have fixed children.
type kernelWithContainers struct {
	kernel
	childNames []string
	processes  map[string]uint64 // by path
}

func (k kernelWithContainers) children(Name, Driver) ([]string, error) { return k.childNames, nil }
func (kernelWithContainers) pids(Name, Driver) ([]int, error)          { return []int{7, 9}, nil }

func (k kernelWithContainers) stats(group string) (Stats, error) {
	n, exists := k.processes[group]
	if !exists {
		return Stats{}, os.ErrNotExist
	}
	return Stats{Processes: n}, nil
}

func TestContainerStatsWithBothDrivers(t *testing.T) {
	for driver, k := range map[Driver]kernelWithContainers{
		Cgroupfs: {childNames: []string{"ab", "b", "exited"}, processes: map[string]uint64{"/p": 3, "/p/ab": 1, "/p/b": 2}},
		Systemd: {
			childNames: []string{"cri-containerd-ab.scope", "cri-containerd-b.scope", "cri-containerd-exited.scope"},
			processes:  map[string]uint64{"/p.slice": 3, "/p.slice/cri-containerd-ab.scope": 1, "/p.slice/cri-containerd-b.scope": 2},
		},
	} {
		got, err := podStats(k, Name{"p"}, driver, []string{"b", "exited", "removed"})
		require.NoError(t, err)
		require.Equal(t, PodStats{Processes: 3, PID: 7, Containers: map[string]Stats{"b": {Processes: 2}}}, got, driver)
	}
}
