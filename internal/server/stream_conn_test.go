package server

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The runtime's output is read completely even after it has stopped reading input.
func TestStreamConn(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { require.NoError(t, l.Close()) }()
	go func() {
		runtime, err := l.Accept()
		if err == nil {
			_, _ = runtime.Write([]byte("the last output"))
			_ = runtime.Close()
		}
	}()
	conn, err := dialStream(t.Context(), "tcp", l.Addr().String())
	require.NoError(t, err)
	for range 3 { // the first write may succeed and only trigger the reset
		n, err := conn.Write([]byte("input"))
		require.NoError(t, err)
		require.Equal(t, 5, n)
		time.Sleep(10 * time.Millisecond)
	}
	output, _ := io.ReadAll(conn) // it ends with a reset
	require.Equal(t, "the last output", string(output))
}
