package cgroups

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestFeatures checks that features are detected in any child cgroup, but not in the root.
func TestFeatures(t *testing.T) {
	for name, tc := range map[string]struct {
		files []string
		want  Features
	}{
		"none":               {nil, Features{}},
		"OOM group, swap":    {[]string{"memory.stat", "init.scope/pids.max", "system.slice/memory.oom.group", "system.slice/memory.swap.max"}, Features{OOMGroup: true, Swap: true}},
		"no swap":            {[]string{"system.slice/memory.oom.group", "system.slice/memory.max"}, Features{OOMGroup: true}},
		"memory.high":        {[]string{"system.slice/memory.high"}, Features{MemoryHigh: true}},
		"memory.min and low": {[]string{"system.slice/memory.min", "system.slice/memory.low"}, Features{MemoryProtection: true}},
		"only memory.low":    {[]string{"system.slice/memory.low"}, Features{}},
		"root cgroup":        {[]string{"memory.oom.group", "memory.swap.max", "init.scope/pids.max"}, Features{}},
	} {
		t.Run(name, func(t *testing.T) {
			mountDir := t.TempDir()
			for _, file := range tc.files {
				require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(mountDir, file)), 0o700))
				require.NoError(t, os.WriteFile(filepath.Join(mountDir, file), nil, 0o600))
			}
			require.Equal(t, tc.want, detectFeatures(mountDir))
		})
	}
	require.Equal(t, Features{}, detectFeatures(filepath.Join(t.TempDir(), "none")))
}
