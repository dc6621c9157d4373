package hostnet

import (
	"net"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/unshare"
)

func TestTCPCountersCountOnlyConnectionsThatSucceed(t *testing.T) {
	if !unshare.Test(t, unshare.Network) {
		return
	}
	require.NoError(t, unshare.SetUpNetwork())
	_, err := net.Dial("tcp", "127.0.0.1:80")
	require.Error(t, err)
	opened, segments, err := TCPCounters(os.Getpid())
	require.NoError(t, err)
	require.Zero(t, opened)
	require.Zero(t, segments)

	server, err := net.Listen("tcp", "127.0.0.1:80")
	require.NoError(t, err)
	client, err := net.Dial("tcp", "127.0.0.1:80")
	require.NoError(t, err)
	require.NoError(t, client.Close())
	require.NoError(t, server.Close())
	opened, segments, err = TCPCounters(os.Getpid())
	require.NoError(t, err)
	require.EqualValues(t, 1, opened)
	require.Positive(t, segments)
}
