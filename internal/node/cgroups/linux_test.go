package cgroups

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/test/needs"
)

// testRoot returns a private root cgroup for a test.
func testRoot(t *testing.T, l *linux) string {
	t.Helper()
	root := fmt.Sprintf("/nodelet_test_%d", os.Getpid())
	t.Cleanup(func() {
		require.NoError(t, l.remove(RootName(root), Cgroupfs))
		require.False(t, l.exists(RootName(root), Cgroupfs), "nothing is left behind")
	})
	return root
}

// read returns a cgroup file, given its v1 and v2 names.
func read(t *testing.T, l *linux, group, v1, v2 string) string {
	t.Helper()
	path := filepath.Join(mountPoint, filepath.Dir(v1), group, filepath.Base(v1))
	if l.machineInfo.V2 {
		path = filepath.Join(mountPoint, group, v2)
	}
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	return strings.TrimSpace(string(text))
}

// TestKernel creates, updates and removes real pod cgroups.
func TestKernel(t *testing.T) {
	needs.Root(t)
	l := newLinux()
	root := testRoot(t, l)
	o := Options{Root: root, PodPidsLimit: 50, Driver: func(context.Context) (Driver, error) { return Cgroupfs, nil }, OnUnavailable: func(err error) { require.NoError(t, err) }}
	m := newManager(o, l)
	p := podWithResources("11-22", requirements("250m", "500m", "32Mi", "64Mi"))
	require.Empty(t, m.Parent(p), "cgroups are not initialized yet")
	began := time.Now()
	require.NoError(t, m.Ensure(t.Context(), p))
	t.Logf("the first Ensure took %s", time.Since(began))
	group := root + "/burstable/pod11-22"
	used, known, err := m.UsageOfPod(t.Context(), p)
	require.NoError(t, err)
	require.True(t, known)
	require.Equal(t, int64(64<<20), used.LimitBytes)
	require.Zero(t, used.Processes)
	m.unlockRoot()
	restarted := newManager(o, l)
	_, known, err = restarted.UsageOfAll(t.Context())
	require.NoError(t, err)
	require.False(t, known, "it has no pods")
	restarted.Adopt(p)
	_, known, err = restarted.UsageOfAll(t.Context())
	require.NoError(t, err)
	require.True(t, known)
	require.Equal(t, group, m.Parent(p))
	if l.machineInfo.V2 {
		require.Equal(t, "67108864", read(t, l, group, "", "memory.max"))
		require.Equal(t, "50000 100000", read(t, l, group, "", "cpu.max"))
	} else {
		require.Equal(t, "67108864", read(t, l, group, "memory/memory.limit_in_bytes", ""))
		require.Equal(t, "50000", read(t, l, group, "cpu/cpu.cfs_quota_us", ""))
		require.Equal(t, "256", read(t, l, group, "cpu/cpu.shares", ""))
		require.Equal(t, "256", read(t, l, root+"/burstable", "cpu/cpu.shares", ""), "QoS shares are the sum of pod requests")
		require.Equal(t, "2", read(t, l, root+"/besteffort", "cpu/cpu.shares", ""))
	}
	require.Equal(t, "50", read(t, l, group, "pids/pids.max", "pids.max"))
	began = time.Now()
	other := podWithResources("33", requirements("100m", "", "", ""))
	require.NoError(t, m.Ensure(t.Context(), other))
	t.Logf("the second Ensure took %s", time.Since(began))

	p = podWithResources("11-22", requirements("500m", "", "32Mi", "128Mi"))
	require.NoError(t, m.Set(t.Context(), p, podResources(p)))
	require.Equal(t, "134217728", read(t, l, group, "memory/memory.limit_in_bytes", "memory.max"))
	if !l.machineInfo.V2 {
		require.Equal(t, "-1", read(t, l, group, "cpu/cpu.cfs_quota_us", ""))
		require.Equal(t, "614", read(t, l, root+"/burstable", "cpu/cpu.shares", ""))
	}

	// A process in a container cgroup that ignores SIGTERM.
	stuck := exec.CommandContext(t.Context(), "sh", "-c", "trap '' TERM; while :; do sleep 60; done")
	require.NoError(t, stuck.Start())
	require.NoError(t, l.apply(RootName(group+"/container"), Cgroupfs, Values{}))
	for _, mountDir := range l.mounts {
		if dir := filepath.Join(mountDir, group, "container"); slices.Contains(l.dirs(RootName(group+"/container"), Cgroupfs), dir) {
			require.NoError(t, os.WriteFile(filepath.Join(dir, "cgroup.procs"), fmt.Append(nil, stuck.Process.Pid), 0o600))
		}
	}
	stats, known, err := NewStatsReader(restarted).StatsOfPod(t.Context(), p, nil)
	require.NoError(t, err)
	require.True(t, known)
	require.Equal(t, stuck.Process.Pid, stats.PID)
	require.Positive(t, stats.Processes)
	gone := make(chan error, 1)
	go func() { gone <- stuck.Wait() }()

	// After a restart, only one of the two pods is known.
	next := newManager(o, l)
	require.ErrorIs(t, next.RemoveOrphans(t.Context(), func(func(types.UID) bool) {}), errLocked, "the previous manager still holds the lock")
	restarted.unlockRoot()
	require.NoError(t, next.RemoveOrphans(t.Context(), func(yield func(types.UID) bool) { yield("33") }))
	require.ErrorContains(t, <-gone, "killed")
	require.False(t, l.exists(RootName(group), Cgroupfs))
	require.True(t, l.exists(PodName(RootName(root), other), Cgroupfs))
	require.NoError(t, next.Remove(t.Context(), "33"))
	require.NoError(t, next.Remove(t.Context(), "33"), "Remove is idempotent")
	next.Close()
	require.False(t, l.exists(RootName(root), Cgroupfs), "Close removes empty cgroups")
}

func podWithResources(uid string, r corev1.ResourceRequirements) *corev1.Pod {
	return &corev1.Pod{
		Namespace: "n", Name: "p", UID: types.UID(uid),
		Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Resources: r}}},
	}
}
