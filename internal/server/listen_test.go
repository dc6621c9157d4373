package server

import (
	"net"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestListenReplacesOnlyAStaleSocket(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	first, err := Listen(path, "no such group")
	require.NoError(t, err)
	_, err = Listen(path, "no such group")
	require.ErrorContains(t, err, "another agent listens on "+path)

	first.(*net.UnixListener).SetUnlinkOnClose(false) // as after kill -9
	require.NoError(t, first.Close())
	second, err := Listen(path, "no such group")
	require.NoError(t, err)
	require.NoError(t, second.Close())
}
