package kubeapi

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"golang.org/x/net/websocket"
)

// serveWebSocket upgrades a watch, and calls run with a writer that sends each write as one message.
func serveWebSocket(ctx context.Context, w *response, q request, run func(context.Context, io.Writer)) error {
	if _, ok := w.ResponseWriter.(http.Hijacker); !ok {
		return newStatusError(http.StatusBadRequest, "a WebSocket needs HTTP/1.1")
	}
	websocket.Server{
		Handshake: func(c *websocket.Config, _ *http.Request) error {
			c.Protocol = c.Protocol[:min(len(c.Protocol), 1)] // a browser requires the server to select one of the offered subprotocols
			return nil
		},
		Handler: func(conn *websocket.Conn) {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			go func() { // reading answers pings and notices a disconnect; it ends with the connection
				_, _ = io.CopyN(io.Discard, conn, maxBody)
				cancel()
			}()
			run(ctx, messageWriter{conn, cancel})
			_ = conn.SetWriteDeadline(time.Now().Add(stallTimeout))
			_ = conn.Close() // the client may be gone
		},
	}.ServeHTTP(w.ResponseWriter, q.Request)
	return nil
}

// messageWriter ends the watch of a client that stops reading.
type messageWriter struct {
	conn   *websocket.Conn
	cancel context.CancelFunc
}

func (m messageWriter) Write(b []byte) (int, error) {
	_ = m.conn.SetWriteDeadline(time.Now().Add(stallTimeout)) // the write fails too
	n, err := m.conn.Write(b)
	if err = errors.Join(err, m.conn.SetWriteDeadline(time.Time{})); err != nil {
		m.cancel()
	}
	return n, err
}
