package logfile_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/node/logs/logfile"
)

// TestUsage checks that all segments of one log are counted, and no other log.
func TestUsage(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"3.log", "3.log.20260101-000000.gz", "3.log.20260101-000001", "3.log.20260101-000001.gz.tmp", "2.log", "33.log", "3.log.x"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), make([]byte, 1<<16), 0o600))
	}
	bytes, files, err := logfile.Usage(dir, 3)
	require.NoError(t, err)
	require.Equal(t, int64(4), files)
	require.GreaterOrEqual(t, bytes, int64(4<<16))
	require.Less(t, bytes, int64(5<<16))
	bytes, files, err = logfile.Usage(filepath.Join(dir, "none"), 0)
	require.NoError(t, err)
	require.Zero(t, bytes+files)
}
