package logs

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/node/logs/kept"
)

func TestKeptLogsAreReclaimedOnlyForTheirOwnFileSystem(t *testing.T) {
	dir := t.TempDir()
	store, containerDir := kept.Store(dir), filepath.Join(dir, "default_web_uid", "main")
	require.NoError(t, os.MkdirAll(containerDir, 0o755))
	require.NoError(t, os.WriteFile(filepath.Join(containerDir, "0.log"), []byte("2026-01-01T00:00:00Z stderr F panic\n"), 0o640))
	require.NoError(t, store.Add(&kept.Container{Pod: "web", Workload: apps.ParseKey("deployment/web")}, containerDir, 0, time.Now()))
	reclaim := func(root string) (removed bool, left []kept.Log) {
		removed, err := New(dir, nil, nil, true).ReclaimKept(root)
		require.NoError(t, err)
		left, err = store.List()
		require.NoError(t, err)
		return removed, left
	}

	removed, left := reclaim("/proc") // another file system on every machine
	require.Len(t, left, 1, "removing the log frees no space there")
	require.False(t, removed)

	removed, left = reclaim(t.TempDir())
	require.Empty(t, left)
	require.True(t, removed)
}
