package testenv

import (
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
)

func TestRealStopRemovesOnlyItsOwnSharedFiles(t *testing.T) {
	needs.Isolation(t)
	list := func(patterns ...string) (paths []string) {
		for _, pattern := range patterns {
			found, err := filepath.Glob(pattern)
			require.NoError(t, err)
			paths = append(paths, found...)
		}
		return paths
	}
	startWithPod := func(flavor Flavor) *Containerd {
		c := ForTest(t, flavor)
		conn, err := c.Dial()
		require.NoError(t, err)
		runSandbox(t, conn)
		require.NoError(t, conn.Close())
		return c
	}
	startWithPod(Debian)
	others := list(shimSocketDir+"/*", cniResults+"/*")
	require.NotEmpty(t, others)
	for _, flavor := range Flavors(t) {
		// A killed shim leaves its socket, and containerd then deletes the bundle that names it.
		c := startWithPod(flavor)
		for _, pid := range c.shimPids() {
			require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
		}
		require.True(t, Poll(time.Minute, pollPeriod, func() bool { return len(c.shimSockets()) == 0 }))
		require.NoError(t, c.Kill9(t.Context()))
		require.NoError(t, c.Stop(t.Context()))
		require.Equal(t, others, list(shimSocketDir+"/*", cniResults+"/*"), flavor)
	}
}
