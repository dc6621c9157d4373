package server

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/proxy"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/agentapi"
)

// streamRoutes serves exec, attach and portForward at the kubelet's paths.
func streamRoutes(mux *http.ServeMux, a Streams) {
	for _, kind := range []agentapi.StreamKind{agentapi.StreamExec, agentapi.StreamAttach} {
		for _, path := range []string{"{namespace}/{pod}/{container}", "{namespace}/{pod}/{uid}/{container}"} {
			for _, method := range []string{http.MethodGet, http.MethodPost} {
				mux.HandleFunc(fmt.Sprintf("%s /%s/%s", method, kind, path), stream(a, kind))
			}
		}
	}
	for _, path := range []string{"{namespace}/{pod}", "{namespace}/{pod}/{uid}"} {
		for _, method := range []string{http.MethodGet, http.MethodPost} {
			mux.HandleFunc(fmt.Sprintf("%s /%s/%s", method, agentapi.StreamPortForward, path), stream(a, agentapi.StreamPortForward))
		}
	}
}

// stream joins a client that upgrades its connection with the runtime's stream
// server, by SPDY or WebSocket, whichever the client asked for.
func stream(a Streams, kind agentapi.StreamKind) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		q, err := streamRequest(kind, r)
		if err != nil {
			refused(w, err)
			return
		}
		at, err := a.Stream(r.Context(), q)
		if err != nil {
			refused(w, err)
			return
		}
		logSession(r, q)
		handler := proxy.NewUpgradeAwareHandler(at, &http.Transport{DialContext: dialStream}, false, true, responder{})
		// The proxy calls it an error when a runtime that has sent everything closes the connection.
		quiet := klog.NewContext(r.Context(), klog.Logger{})
		handler.ServeHTTP(bounded{w, r.Context()}, r.WithContext(quiet))
	}
}

// streamConn is a connection to the runtime that takes all that is written to it. The proxy ends both directions as soon
// as one fails: a runtime that has sent everything and reads no more would have its last output cut off.
type streamConn struct{ net.Conn }

// Write implements net.Conn. It never fails: that the connection has ended, a read tells.
func (c streamConn) Write(b []byte) (int, error) {
	_, _ = c.Conn.Write(b)
	return len(b), nil
}

func dialStream(ctx context.Context, network, address string) (net.Conn, error) {
	var d net.Dialer
	conn, err := d.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return streamConn{conn}, nil
}

// responder answers when the runtime cannot be reached.
type responder struct{}

// Error implements proxy.ErrorResponder.
func (responder) Error(w http.ResponseWriter, _ *http.Request, err error) {
	if apierrors.IsBadRequest(err) { // the proxy's own word about the client
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	http.Error(w, fmt.Sprintf("cannot connect to the container runtime: %v", err), http.StatusInternalServerError)
}

// bounded is an answer whose connection, which the proxy takes over, ends with
// the server.
type bounded struct {
	http.ResponseWriter
	ctx context.Context //nolint:containedctx // of the request
}

// Hijack implements http.Hijacker.
func (b bounded) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffered, err := http.NewResponseController(b.ResponseWriter).Hijack()
	if err != nil {
		return nil, nil, fmt.Errorf("cannot take over the connection: %w", err)
	}
	context.AfterFunc(b.ctx, func() { _ = conn.Close() }) // whoever uses it sees that
	return conn, buffered, nil
}

func streamRequest(kind agentapi.StreamKind, r *http.Request) (agentapi.StreamRequest, error) {
	q := agentapi.StreamRequest{
		Kind: kind, Namespace: r.PathValue("namespace"), Pod: r.PathValue("pod"),
		UID: types.UID(r.PathValue("uid")), Container: r.PathValue("container"),
	}
	v, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return q, agentapi.Refuse(http.StatusBadRequest, "cannot decode the query: %v", err)
	}
	if kind == agentapi.StreamPortForward {
		q.Ports, err = portsOf(v["port"])
		return q, err
	}
	set := func(name string) bool { return v.Get(name) == "1" || v.Get(name) == "true" }
	q.Command = v[corev1.ExecCommandParam]
	q.Stdin, q.Stdout = set(corev1.ExecStdinParam), set(corev1.ExecStdoutParam)
	q.Stderr, q.TTY = set(corev1.ExecStderrParam), set(corev1.ExecTTYParam)
	switch {
	case kind == agentapi.StreamExec && len(q.Command) == 0:
		return q, agentapi.Refuse(http.StatusBadRequest, "cannot exec: no command is given")
	case !q.Stdin && !q.Stdout && !q.Stderr:
		return q, agentapi.Refuse(http.StatusBadRequest, "cannot %s: one of input, output and error is needed at least", kind)
	case q.TTY && q.Stderr:
		return q, agentapi.Refuse(http.StatusBadRequest, "cannot %s: tty and error exclude each other, since a terminal has one output", kind)
	}
	return q, nil
}

func portsOf(texts []string) ([]int32, error) {
	var out []int32
	for _, text := range texts {
		n, err := strconv.ParseUint(text, 10, 16)
		if err != nil || n == 0 {
			return nil, agentapi.Refuse(http.StatusBadRequest, "cannot forward ports: %q is not a port", text)
		}
		out = append(out, int32(n)) //nolint:gosec // of 16 bits
	}
	return out, nil
}
