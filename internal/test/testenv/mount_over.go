package testenv

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// MountOver bind-mounts source over a system directory such as /tmp, in a test that has its own mount namespace. A
// checkout below that directory stays visible. It is read-only there, so that deleting source cannot delete it.
func MountOver(tb testing.TB, source, target string) {
	tb.Helper()
	root, err := repoRoot()
	require.NoError(tb, err)
	root, err = filepath.EvalSymlinks(root)
	require.NoError(tb, err)
	checkout, err := os.Open(root)
	require.NoError(tb, err)
	defer func() { _ = checkout.Close() }()

	require.NoError(tb, unix.Mount(source, target, "", unix.MS_BIND, ""))
	if _, err := os.Stat(filepath.Join(root, "go.mod")); err == nil {
		return
	}
	require.NoError(tb, os.MkdirAll(root, 0o755))
	require.NoError(tb, unix.Mount(fmt.Sprint("/proc/self/fd/", checkout.Fd()), root, "", unix.MS_BIND|unix.MS_REC, ""))
	require.NoError(tb, unix.Mount("", root, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""))
}
