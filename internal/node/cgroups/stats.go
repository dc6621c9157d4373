package cgroups

import (
	"cmp"
	"context"
	"errors"
	"math"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/opencontainers/cgroups"
	"github.com/opencontainers/cgroups/fs"
	"github.com/opencontainers/cgroups/fs2"
	corev1 "k8s.io/api/core/v1"
)

// Stats are the counters of a cgroup and its descendants.
type Stats struct {
	// CPUNanoseconds is the CPU time since the group was created.
	CPUNanoseconds uint64
	Throttling     cgroups.ThrottlingData
	// UsageBytes is the memory in use, WorkingSetBytes excludes inactive file pages, and RSSBytes is anonymous memory.
	UsageBytes, WorkingSetBytes, RSSBytes uint64
	CacheBytes, SwapBytes                 uint64
	// LimitBytes and SwapLimitBytes are nil without a limit. Only cgroup v2 limits swap separately.
	LimitBytes, SwapLimitBytes  *uint64
	PageFaults, MajorPageFaults uint64
	Processes                   uint64
	// Disks has the block devices for which the kernel counted I/O.
	Disks    map[Device]DiskStats
	Pressure Pressure
}

// Device is the number of a block device.
type Device struct{ Major, Minor uint64 }

// DiskStats is the I/O of a cgroup on one block device.
type DiskStats struct{ Reads, Writes, ReadBytes, WrittenBytes uint64 }

// Pressure is the pressure stall information. Its fields are nil on cgroup v1, and if the kernel has it disabled.
type Pressure struct{ CPU, Memory, IO *cgroups.PSIStats }

// PodStats are the counters of a pod's group.
type PodStats struct {
	Stats
	// PID is the first process of the pod, which is that of its sandbox; zero when none runs.
	PID int
	// Containers has the requested containers that have a group, by ID.
	Containers map[string]Stats
}

// StatsReader reads the counters of a Manager's groups, and times its operations.
type StatsReader struct{ manager *Manager }

// NewStatsReader returns a StatsReader for a Manager's cgroups.
func NewStatsReader(m *Manager) StatsReader { return StatsReader{m} }

// StatsOfPod reads the counters of a pod and of the containers with these IDs. found is false if it has no cgroup.
func (r StatsReader) StatsOfPod(ctx context.Context, p *corev1.Pod, containerIDs []string) (s PodStats, found bool, err error) {
	read := func(n Name, d Driver) (PodStats, error) { return podStats(r.manager.kernel, n, d, containerIDs) }
	return measure(ctx, r.manager, PodName(r.manager.root, p), read)
}

// StatsOfAll reads the counters of all pods together. found is false without pod cgroups.
func (r StatsReader) StatsOfAll(ctx context.Context) (s Stats, found bool, err error) {
	return measure(ctx, r.manager, r.manager.root, func(n Name, d Driver) (Stats, error) { return r.manager.kernel.stats(n.Path(d)) })
}

func podStats(k kernel, n Name, d Driver, containerIDs []string) (PodStats, error) {
	total, err := k.stats(n.Path(d))
	if err != nil {
		return PodStats{}, err
	}
	out := PodStats{Stats: total, Containers: map[string]Stats{}}
	pids, pidsErr := k.pids(n, d)
	if len(pids) > 0 {
		out.PID = pids[0]
	}
	dirs, err := k.children(n, d)
	for _, id := range containerIDs {
		// The runtime names the group ID with cgroupfs, and PREFIX-ID.scope with systemd.
		i := slices.IndexFunc(dirs, func(dir string) bool { return dir == id || strings.HasSuffix(dir, "-"+id+".scope") })
		if i < 0 {
			continue
		}
		if s, err := k.stats(path.Join(n.Path(d), dirs[i])); err == nil { // otherwise it has just exited
			out.Containers[id] = s
		}
	}
	return out, errors.Join(pidsErr, err)
}

func (l *linux) stats(group string) (Stats, error) {
	return readStats(mountPoint, group, l.machineInfo.V2)
}

// readStats reads the files directly, which works for both drivers and needs no call to systemd.
func readStats(mount, group string, v2 bool) (Stats, error) {
	var m cgroups.Manager
	var err error
	c := &cgroups.Cgroup{Resources: &cgroups.Resources{SkipDevices: true}}
	if v2 {
		m, err = fs2.NewManager(c, filepath.Join(mount, group))
	} else {
		paths := map[string]string{}
		for _, controller := range []string{"cpu", "cpuacct", "memory", "pids", "blkio"} {
			if dir := filepath.Join(mount, controller); cgroups.PathExists(dir) {
				paths[controller] = filepath.Join(dir, group)
			}
		}
		m, err = fs.NewManager(c, paths)
	}
	if err != nil {
		return Stats{}, err
	}
	s, err := m.Stats(&cgroups.StatsOptions{Controllers: cgroups.CPU | cgroups.Memory | cgroups.Pids | cgroups.IO})
	if err != nil {
		return Stats{}, err
	}
	out := convertStats(s)
	if v2 {
		out.SwapBytes, out.SwapLimitBytes = s.MemoryStats.SwapOnlyUsage.Usage, limitOrNil(s.MemoryStats.SwapOnlyUsage.Limit)
	}
	return out, nil
}

// convertStats knows the keys of both cgroup versions. In v1, only the total_ keys include descendants.
func convertStats(s *cgroups.Stats) Stats {
	memory := s.MemoryStats.Stats
	used := s.MemoryStats.Usage.Usage
	inactiveFile := cmp.Or(memory["total_inactive_file"], memory["inactive_file"])
	return Stats{
		CPUNanoseconds: s.CpuStats.CpuUsage.TotalUsage, Throttling: s.CpuStats.ThrottlingData,
		UsageBytes: used, WorkingSetBytes: used - min(used, inactiveFile), RSSBytes: cmp.Or(memory["total_rss"], memory["anon"]),
		CacheBytes: cmp.Or(memory["total_cache"], memory["file"]), SwapBytes: memory["total_swap"],
		LimitBytes:      limitOrNil(s.MemoryStats.Usage.Limit),
		PageFaults:      cmp.Or(memory["total_pgfault"], memory["pgfault"]),
		MajorPageFaults: cmp.Or(memory["total_pgmajfault"], memory["pgmajfault"]),
		Processes:       s.PidsStats.Current,
		Disks:           diskStats(&s.BlkioStats),
		Pressure:        Pressure{CPU: s.CpuStats.PSI, Memory: s.MemoryStats.PSI, IO: s.BlkioStats.PSI},
	}
}

// limitOrNil returns nil for "max", which cgroup v1 reports as MaxInt64 rounded down to a page.
func limitOrNil(bytes uint64) *uint64 {
	if bytes > math.MaxInt64/2 {
		return nil
	}
	return &bytes
}

func diskStats(s *cgroups.BlkioStats) map[Device]DiskStats {
	out := map[Device]DiskStats{}
	add := func(entries []cgroups.BlkioStatEntry, op string, set func(*DiskStats, uint64)) {
		for _, e := range entries {
			if e.Op == op {
				device := Device{e.Major, e.Minor}
				disk := out[device]
				set(&disk, e.Value)
				out[device] = disk
			}
		}
	}
	add(s.IoServicedRecursive, "Read", func(d *DiskStats, n uint64) { d.Reads = n })
	add(s.IoServicedRecursive, "Write", func(d *DiskStats, n uint64) { d.Writes = n })
	add(s.IoServiceBytesRecursive, "Read", func(d *DiskStats, n uint64) { d.ReadBytes = n })
	add(s.IoServiceBytesRecursive, "Write", func(d *DiskStats, n uint64) { d.WrittenBytes = n })
	return out
}
