package runtime

import (
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The keeper process holds a connection open after its owner dies, and is killed by Close.
func TestKeeperHoldsConnectionOpen(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	require.NoError(t, err)
	defer func() { require.NoError(t, l.Close()) }()
	conn, err := dialUninterruptible(t.Context(), "unix://"+socket)
	require.NoError(t, err)
	kept, ok := conn.(*uninterruptibleConn)
	require.True(t, ok, "the connection must have a keeper process")
	peer, err := l.Accept()
	require.NoError(t, err)

	// A pending read must not block Close, as it would if the socket were in blocking mode.
	read := make(chan error, 1)
	go func() {
		_, err := conn.Read(make([]byte, 1))
		read <- err
	}()

	// Close only the owner's descriptor, as if it had died. The peer must not see EOF.
	require.NoError(t, kept.Conn.Close())
	require.Error(t, <-read)
	require.NoError(t, peer.SetReadDeadline(time.Now().Add(200*time.Millisecond)))
	_, err = peer.Read(make([]byte, 1))
	require.ErrorIs(t, err, os.ErrDeadlineExceeded, "the connection is still open")

	kept.stopKeeper()
	require.NoError(t, peer.SetReadDeadline(time.Now().Add(time.Minute)))
	_, err = peer.Read(make([]byte, 1))
	require.NotErrorIs(t, err, os.ErrDeadlineExceeded, "stopping the keeper must close the connection")
}
