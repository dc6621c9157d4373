package reserve

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/test/needs"
)

// TestRealPortions checks that each portion makes room again after a writer has taken the previous one.
func TestRealPortions(t *testing.T) {
	needs.Isolation(t)
	for name, size := range map[string]int{"bytes": 1 << 20, "inodes": 0} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			require.NoError(t, unix.Mount("tmpfs", dir, "tmpfs", 0, "size=48m,nr_inodes=200"))
			t.Cleanup(func() { require.NoError(t, unix.Unmount(dir, 0)) })
			require.NoError(t, Fill(dir))
			files := 0
			for range 3 {
				for os.WriteFile(filepath.Join(dir, strconv.Itoa(files)), make([]byte, size), 0o600) == nil {
					files++
				}
				require.True(t, DiskFull(dir))
				require.True(t, Release(dir))
				require.ErrorContains(t, Fill(dir), "cannot reserve disk space")
				require.False(t, DiskFull(dir))
				files++
			}
			require.False(t, Release(dir))
		})
	}
}
