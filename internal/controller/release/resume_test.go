package release

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReleasePassesOnlyAfterItsHooks(t *testing.T) {
	n := newNode()
	n.deliver(map[string]string{"/m": chart("a") + service("80")})
	n.failing = true
	n.deliver(map[string]string{"/m": chart("b") + service("81")})
	require.Empty(t, n.Resume())
	require.False(t, n.apps["/m"].hasPassed())

	n.failing = false
	require.Len(t, n.Resume(), 1)
	require.True(t, n.apps["/m"].hasPassed())
	require.Empty(t, n.Resume(), "nothing is deferred any longer")
}

func TestNothingPassesBeforeTheSourceHasSynced(t *testing.T) {
	n := newNode()
	n.failing = true
	n.deliver(map[string]string{"/m": chart("a")})
	n.restart()
	n.failing = false
	require.Empty(t, n.Resume())
	require.False(t, n.apps["/m"].hasPassed())
}
