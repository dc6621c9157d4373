package server

import (
	"context"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// Shutdown waits for a handler even if its connection was hijacked.
func TestShutdownWaitsForHandlers(t *testing.T) {
	for name, hijack := range map[string]bool{"regular response": false, "hijacked connection": true} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "s")
			l, err := Listen(path, "no such group")
			require.NoError(t, err)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			began, ended := make(chan struct{}), make(chan struct{})
			served := make(chan error, 1)
			go func() {
				served <- serve(ctx, l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					defer close(ended)
					close(began)
					if !hijack {
						<-r.Context().Done()
						return
					}
					conn, _, err := closingHijacker{w, r.Context()}.Hijack()
					if err == nil {
						_, _ = io.Copy(io.Discard, conn) // until either side closes
					}
				}), 0)
			}()
			client, err := new(net.Dialer).DialContext(t.Context(), "unix", path)
			require.NoError(t, err)
			_, err = io.WriteString(client, "GET / HTTP/1.1\r\nHost: nodelet\r\n\r\n")
			require.NoError(t, err)
			<-began
			cancel()
			require.NoError(t, <-served)
			select {
			case <-ended:
			default:
				require.Fail(t, "the server returned before its handler")
			}
			_, err = io.Copy(io.Discard, client)
			require.NoError(t, err, "the client sees the connection close")
			require.NoError(t, client.Close())
		})
	}
}

// A stuck handler delays shutdown only until the timeout.
func TestShutdownWaitTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		c := &inFlightHandler{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-release })}
		go c.ServeHTTP(nil, nil)
		synctest.Wait()
		began := time.Now()
		require.False(t, c.wait())
		require.Equal(t, shutdownTimeout, time.Since(began))
		close(release)
		synctest.Wait()
		require.True(t, c.wait())
		require.Equal(t, shutdownTimeout, time.Since(began))
		require.True(t, new(inFlightHandler).wait(), "no requests are in flight")
	})
}
