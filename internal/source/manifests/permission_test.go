package manifests

import (
	"os"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestOpenFailsWithoutPermission(t *testing.T) {
	t.Chdir(t.TempDir()) // its parent directories may be private
	require.NoError(t, os.WriteFile("web.yaml", nil, 0))
	if os.Geteuid() == 0 { // drop root's file access on this thread only
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		require.NoError(t, unix.Setfsuid(65534))
		defer func() { require.NoError(t, unix.Setfsuid(0)) }()
	}
	_, err := Open(".")
	require.ErrorIs(t, err, os.ErrPermission)
	require.ErrorContains(t, err, "web.yaml")
}
