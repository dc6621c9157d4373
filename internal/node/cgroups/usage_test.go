package cgroups

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/opencontainers/cgroups"
	"github.com/stretchr/testify/require"
)

// TestUsageFiles checks that cgroup v1 and v2 yield the same usage.
func TestUsageFiles(t *testing.T) {
	cgroups.TestMode = true // the files need not be the kernel's
	defer func() { cgroups.TestMode = false }()
	for name, c := range map[string]struct {
		files usageFiles
		text  map[string]string
		limit int64
	}{
		"cgroup v1": {
			usageFiles{usage: "memory.usage_in_bytes", limit: "memory.limit_in_bytes", inactive: "total_inactive_file", count: "pids.current"},
			map[string]string{"memory.usage_in_bytes": "900\n", "memory.limit_in_bytes": "9223372036854771712\n", "memory.stat": "inactive_file 7\ntotal_inactive_file 300\n"},
			0,
		},
		"cgroup v2": {
			usageFiles{usage: "memory.current", limit: "memory.max", inactive: "inactive_file", count: "pids.current"},
			map[string]string{"memory.current": "900\n", "memory.max": "5000\n", "memory.stat": "file 400\ninactive_file 300\nactive_file 100\n"},
			5000,
		},
		"cgroup v2 without a limit": {
			usageFiles{usage: "memory.current", limit: "memory.max", inactive: "inactive_file", count: "pids.current"},
			map[string]string{"memory.current": "900\n", "memory.max": "max\n", "memory.stat": "inactive_file 300\n"},
			0,
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			c.files.memory, c.files.pids = dir, dir
			_, err := c.files.read()
			require.ErrorIs(t, err, os.ErrNotExist)
			c.text["pids.current"] = "12\n"
			for file, text := range c.text {
				require.NoError(t, os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600))
			}
			u, err := c.files.read()
			require.NoError(t, err)
			require.Equal(t, Usage{WorkingSetBytes: 600, LimitBytes: c.limit, Processes: 12}, u)
		})
	}
}
