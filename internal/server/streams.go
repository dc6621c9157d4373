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

// streamRoutes serves logs, exec, attach and portForward at the kubelet's paths.
func streamRoutes(mux *http.ServeMux, a Streams) {
	mux.HandleFunc("GET /containerLogs/{namespace}/{pod}/{container}", containerLogs(a))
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

// stream proxies a SPDY or WebSocket upgrade request to the runtime's streaming server, unless the agent runs the command itself.
func stream(a Streams, kind agentapi.StreamKind) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		q, err := streamRequest(kind, r)
		if err != nil {
			writeError(w, err)
			return
		}
		target, err := a.Stream(r.Context(), q)
		if err != nil {
			writeError(w, err)
			return
		}
		logSession(r, q)
		w = closingHijacker{w, r.Context()}
		if target.Process != nil {
			target.Process.serve(w, r, q)
			return
		}
		handler := proxy.NewUpgradeAwareHandler(target.URL, &http.Transport{DialContext: dialStream}, false, true, responder{})
		// The proxy logs an error even when the runtime closes the connection normally.
		quiet := klog.NewContext(r.Context(), klog.Logger{})
		handler.ServeHTTP(w, r.WithContext(quiet))
	}
}

// streamConn is a runtime connection that ignores write errors. The proxy closes both directions as soon as one fails,
// which would truncate the output of a runtime that has stopped reading.
type streamConn struct{ net.Conn }

// Write implements net.Conn. It never fails; Read detects a closed connection.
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

// responder writes the proxy's error responses.
type responder struct{}

// Error implements proxy.ErrorResponder.
func (responder) Error(w http.ResponseWriter, _ *http.Request, err error) {
	if apierrors.IsBadRequest(err) { // the proxy rejected the client's request
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	http.Error(w, fmt.Sprintf("cannot connect to the container runtime: %v", err), http.StatusInternalServerError)
}

// closingHijacker is a ResponseWriter whose hijacked connection is closed when the server stops.
type closingHijacker struct {
	http.ResponseWriter
	ctx context.Context //nolint:containedctx // of the request
}

// Hijack implements http.Hijacker.
func (h closingHijacker) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffered, err := http.NewResponseController(h.ResponseWriter).Hijack()
	if err != nil {
		return nil, nil, fmt.Errorf("cannot hijack the connection: %w", err)
	}
	context.AfterFunc(h.ctx, func() { _ = conn.Close() }) // unblocks the proxy
	return conn, buffered, nil
}

func streamRequest(kind agentapi.StreamKind, r *http.Request) (agentapi.StreamRequest, error) {
	q := agentapi.StreamRequest{
		Kind: kind, Namespace: r.PathValue("namespace"), Pod: r.PathValue("pod"),
		UID: types.UID(r.PathValue("uid")), Container: r.PathValue("container"),
	}
	v, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return q, agentapi.NewStatusError(http.StatusBadRequest, "cannot decode the query: %v", err)
	}
	if kind == agentapi.StreamPortForward {
		q.Ports, err = parsePorts(v["port"])
		return q, err
	}
	set := func(name string) bool { return v.Get(name) == "1" || v.Get(name) == "true" }
	q.Command = v[corev1.ExecCommandParam]
	q.Stdin, q.Stdout = set(corev1.ExecStdinParam), set(corev1.ExecStdoutParam)
	q.Stderr, q.TTY = set(corev1.ExecStderrParam), set(corev1.ExecTTYParam)
	switch {
	case kind == agentapi.StreamExec && len(q.Command) == 0:
		return q, agentapi.NewStatusError(http.StatusBadRequest, "cannot exec: no command specified")
	case !q.Stdin && !q.Stdout && !q.Stderr:
		return q, agentapi.NewStatusError(http.StatusBadRequest, "cannot %s: at least one of input, output and error is required", kind)
	case q.TTY && q.Stderr:
		return q, agentapi.NewStatusError(http.StatusBadRequest,
			"cannot %s: tty and error cannot be combined, because a terminal has one output stream", kind)
	}
	return q, nil
}

func parsePorts(texts []string) ([]int32, error) {
	var out []int32
	for _, text := range texts {
		n, err := strconv.ParseUint(text, 10, 16)
		if err != nil || n == 0 {
			return nil, agentapi.NewStatusError(http.StatusBadRequest, "cannot forward ports: %q is not a port", text)
		}
		out = append(out, int32(n))
	}
	return out, nil
}
