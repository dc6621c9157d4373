package server_test

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/server"
)

// pipeListener is an in-memory listener.
type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
}

func (p pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p pipeListener) Close() error { close(p.closed); return nil }

func (pipeListener) Addr() net.Addr { return &net.UnixAddr{Name: "memory", Net: "unix"} }

// Idle connections are closed, and concurrent connections are limited.
func TestIdleConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := pipeListener{make(chan net.Conn), make(chan struct{})}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- server.Serve(ctx, l, server.Handler(&fakeAgent{})) }()
		var clients []net.Conn
		connect := func() bool {
			ours, theirs := net.Pipe()
			select {
			case l.conns <- theirs:
				clients = append(clients, ours)
				return true
			case <-time.After(time.Second):
				return false
			}
		}
		for range 1000 {
			require.True(t, connect())
		}
		require.False(t, connect(), "connections over the limit are not accepted")

		client := clients[0]
		_, err := io.WriteString(client, "GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n")
		require.NoError(t, err)
		answer, err := http.ReadResponse(bufio.NewReader(client), nil)
		require.NoError(t, err)
		require.NoError(t, answer.Body.Close())
		began := time.Now()
		_, err = client.Read(make([]byte, 1))
		require.ErrorIs(t, err, io.EOF)
		require.Equal(t, 10*time.Second, time.Since(began))
		require.True(t, connect(), "closing idle connections frees capacity")
		cancel()
		require.NoError(t, <-ended)
	})
}
