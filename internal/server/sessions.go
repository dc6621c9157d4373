package server

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"

	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/host"
)

type userKey struct{}

// WithUser returns a context that names the authenticated user of a request, for the session log.
func WithUser(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, userKey{}, name)
}

// logSession logs the user and pod of a streaming session. It omits the command, whose arguments may be secret.
func logSession(r *http.Request, q agentapi.StreamRequest) {
	user, _ := r.Context().Value(userKey{}).(string)
	klog.FromContext(r.Context()).Info("Starting a session in a pod",
		"kind", q.Kind, "pod", q.Namespace+"/"+q.Pod, "container", q.Container, "user", cmp.Or(user, "local"), "from", r.RemoteAddr)
}

// peerListener reports the user and process of a Unix socket's client as its address, which is otherwise empty.
type peerListener struct{ net.Listener }

// Accept implements net.Listener.
func (l peerListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if peer := host.UnixPeer(conn); peer != nil {
		conn = peerConn{conn, &net.UnixAddr{Net: "unix", Name: fmt.Sprintf("uid %d, pid %d", peer.Uid, peer.Pid)}}
	}
	return conn, err
}

type peerConn struct {
	net.Conn
	peer net.Addr
}

// RemoteAddr implements net.Conn.
func (c peerConn) RemoteAddr() net.Addr { return c.peer }
