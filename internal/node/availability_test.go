package node

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func write(t *testing.T, dir string, files map[string]string) string {
	t.Helper()
	for name, text := range files {
		path := filepath.Join(dir, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	}
	return dir
}

// TestMemoryAvailability covers both cgroup versions and MemAvailable.
func TestMemoryAvailability(t *testing.T) {
	const kibibyte = 1024
	const meminfo = "MemTotal:   1000 kB\nMemFree:   300 kB\nInactive(file):  100 kB\nHugePages_Total:  0\n"
	cgroupV1Files := map[string]string{
		"memory.usage_in_bytes": "700000\n", "memory.stat": "cache 500\ninactive_file 1\ntotal_inactive_file 200000\ntotal_active_file 9\n",
	}
	for name, c := range map[string]struct {
		meminfo                 string
		group                   map[string]string
		capacity, wantAvailable int64
	}{
		"cgroup v1":              {meminfo, cgroupV1Files, 1000_000, 500_000},
		"cgroup v2":              {meminfo, nil, 1000 * kibibyte, 400 * kibibyte},
		"MemAvailable is lower":  {meminfo + "MemAvailable: 150 kB\n", nil, 1000 * kibibyte, 150 * kibibyte},
		"MemAvailable is higher": {meminfo + "MemAvailable: 900 kB\n", nil, 1000 * kibibyte, 400 * kibibyte},
		"usage exceeds capacity": {meminfo, cgroupV1Files, 100, 0},
	} {
		t.Run(name, func(t *testing.T) {
			dir, group := write(t, t.TempDir(), map[string]string{"meminfo": c.meminfo}), write(t, t.TempDir(), c.group)
			l, err := memoryAvailability(filepath.Join(dir, "meminfo"), group, c.capacity)
			require.NoError(t, err)
			require.Equal(t, Availability{Available: c.wantAvailable, Capacity: c.capacity}, l)
		})
	}
	_, err := memoryAvailability("/nowhere", "/nowhere", 1000)
	require.ErrorContains(t, err, "cannot read the memory usage")
}

// TestPIDAvailability: the lower of the two limits counts.
func TestPIDAvailability(t *testing.T) {
	dir := write(t, t.TempDir(), map[string]string{"sys/kernel/pid_max": "32768\n", "sys/kernel/threads-max": "1000\n", "loadavg": "0.1 0.2 0.3 2/250 9999\n"})
	l, err := pidAvailability(dir)
	require.NoError(t, err)
	require.Equal(t, Availability{Available: 750, Capacity: 1000}, l)
	write(t, dir, map[string]string{"loadavg": "0.1\n"})
	_, err = pidAvailability(dir)
	require.ErrorContains(t, err, "unexpected loadavg content")
}

// TestAvailabilityOnHost reads the real host.
func TestAvailabilityOnHost(t *testing.T) {
	f, err := ReadInfo("")
	require.NoError(t, err)
	m, err := MemoryAvailability(f.MemoryBytes)
	require.NoError(t, err)
	require.Positive(t, m.Available)
	p, err := PIDAvailability()
	require.NoError(t, err)
	require.Positive(t, p.Available)
}
