package cgroups

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"

	"github.com/opencontainers/cgroups/fscommon"
	corev1 "k8s.io/api/core/v1"
)

// Usage is the resource usage of a cgroup and its descendants.
type Usage struct {
	// WorkingSetBytes excludes inactive file pages. LimitBytes is zero if unlimited.
	WorkingSetBytes, LimitBytes int64
	Processes                   int64
}

// UsageOfAll returns the total usage of all pods. found is false without pod cgroups.
func (m *Manager) UsageOfAll(ctx context.Context) (u Usage, found bool, err error) {
	return measure(ctx, m, m.root, m.usage)
}

// UsageOfPod measures a pod. found is false if it has no cgroup.
func (m *Manager) UsageOfPod(ctx context.Context, p *corev1.Pod) (u Usage, found bool, err error) {
	return measure(ctx, m, PodName(m.root, p), m.usage)
}

func (m *Manager) usage(n Name, d Driver) (Usage, error) { return m.kernel.usage(n.Path(d)) }

// MemoryOfContainers sums the working sets of a pod's sandbox and running containers. The pod's own cgroup would add the page cache of
// exited containers. found is false if the pod has no cgroup.
func (m *Manager) MemoryOfContainers(ctx context.Context, p *corev1.Pod) (bytes uint64, found bool, err error) {
	return measure(ctx, m, PodName(m.root, p), func(n Name, d Driver) (sum uint64, _ error) {
		dirs, err := m.kernel.children(n, d)
		for _, dir := range dirs {
			u, _ := m.kernel.usage(filepath.Join(n.Path(d), dir)) // it may just have exited
			sum += uint64(u.WorkingSetBytes)
		}
		return sum, err
	})
}

// measure calls read for a cgroup. found is false if it does not exist.
func measure[T any](ctx context.Context, m *Manager, n Name, read func(Name, Driver) (T, error)) (out T, found bool, err error) {
	m.mu.Lock()
	hasPods := len(m.pods) > 0
	m.mu.Unlock()
	if !hasPods {
		return out, false, nil
	}
	// A restarted agent may not have initialized cgroups yet.
	d, err := m.ensureInitialized(ctx)
	if err != nil || d == "" || !m.kernel.exists(n, d) {
		return out, false, err
	}
	got, err := read(n, d)
	if errors.Is(err, fs.ErrNotExist) {
		return out, false, nil // removed concurrently
	}
	if err != nil {
		return out, false, fmt.Errorf("cannot measure the control group %s: %w", n.Path(d), err)
	}
	return got, true, nil
}

// usageFiles names the usage files of one cgroup version.
type usageFiles struct {
	memory, pids                  string // directories
	usage, limit, inactive, count string
}

func (l *linux) usage(path string) (Usage, error) {
	if l.machineInfo.V2 {
		dir := filepath.Join(mountPoint, path)
		return usageFiles{dir, dir, "memory.current", "memory.max", "inactive_file", "pids.current"}.read()
	}
	return usageFiles{
		filepath.Join(mountPoint, "memory", path), filepath.Join(mountPoint, "pids", path),
		"memory.usage_in_bytes", "memory.limit_in_bytes", "total_inactive_file", "pids.current",
	}.read()
}

func (f usageFiles) read() (Usage, error) {
	used, err := fscommon.GetCgroupParamInt(f.memory, f.usage)
	if err != nil {
		return Usage{}, err
	}
	limit, err := fscommon.GetCgroupParamInt(f.memory, f.limit)
	if err != nil {
		return Usage{}, err
	}
	inactiveFile, err := fscommon.GetValueByKey(f.memory, "memory.stat", f.inactive)
	if err != nil {
		return Usage{}, err
	}
	count, err := fscommon.GetCgroupParamInt(f.pids, f.count)
	if err != nil {
		return Usage{}, err
	}
	const unlimited = math.MaxInt64 / 2 // cgroup v1 reports no limit as MaxInt64 rounded down to a page
	if limit > unlimited {
		limit = 0
	}
	working := max(0, used-int64(inactiveFile))
	return Usage{WorkingSetBytes: working, LimitBytes: limit, Processes: count}, nil
}
