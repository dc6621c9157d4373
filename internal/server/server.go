package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/netutil"
	"k8s.io/klog/v2"
)

const (
	// headerTimeout limits the time to read request headers.
	headerTimeout = 10 * time.Second
	// idleTimeout is how long an idle connection stays open.
	idleTimeout = 10 * time.Second
	// stalledTimeout is how long a write to an HTTP/2 client may block.
	stalledTimeout = 10 * time.Second
	// maxConnections limits concurrent connections to the socket, and maxScrapers those to the metrics address. Further
	// clients wait.
	maxConnections = 1000
	maxScrapers    = 50
)

// Listen creates the agent's socket with mode 0660, owned by group if that exists. It replaces a stale socket, but
// fails if an agent with another root directory still listens there, because two agents would remove each other's pods.
func Listen(path, group string) (net.Listener, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, fmt.Errorf("cannot create the run directory: %w", err)
	}
	if conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: path, Net: "unix"}); err == nil {
		_ = conn.Close() // nothing was sent
		return nil, fmt.Errorf("another agent listens on %s; run only one of nodelet.service and kubelet.service", path)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("cannot replace the socket: %w", err)
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return nil, fmt.Errorf("cannot listen on %s: %w", path, err)
	}
	if err := errors.Join(os.Chmod(path, 0o660), chgrp(path, group)); err != nil {
		return nil, fmt.Errorf("cannot set mode and group of %s: %w", path, errors.Join(err, l.Close()))
	}
	return l, nil
}

// chgrp changes a file's group. If the group does not exist, the file stays accessible only to root.
func chgrp(path, group string) error {
	g, err := user.LookupGroup(group)
	if _, unknown := errors.AsType[user.UnknownGroupError](err); unknown {
		return nil
	}
	if err != nil {
		return err
	}
	gid, err := strconv.Atoi(g.Gid)
	if err != nil {
		return err
	}
	return os.Chown(path, -1, gid)
}

// Serve serves the handler of the socket until ctx is canceled. It then waits briefly for in-flight requests, so that no handler runs
// against a stopped agent.
func Serve(ctx context.Context, l net.Listener, h http.Handler) error {
	// No write timeout, because logs and streams are long-running.
	return serve(ctx, netutil.LimitListener(peerListener{l}, maxConnections), h, 0)
}

// serve is Serve for any handler. A zero timeout means no limit.
func serve(ctx context.Context, l net.Listener, h http.Handler, writeTimeout time.Duration) error {
	handlers := &inFlightHandler{Handler: h}
	s := &http.Server{
		Handler: handlers, ReadHeaderTimeout: headerTimeout, IdleTimeout: idleTimeout, WriteTimeout: writeTimeout, ErrorLog: newErrorLog(),
		BaseContext: func(net.Listener) context.Context { return ctx },
		// A stream's write deadline cannot disconnect an HTTP/2 client that has stopped reading its socket.
		HTTP2: &http.HTTP2Config{WriteByteTimeout: stalledTimeout},
	}
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(l) }()
	select {
	case err := <-ended:
		return fmt.Errorf("cannot serve on %s: %w", l.Addr(), err)
	case <-ctx.Done():
	}
	// Logs and streams stop with ctx, and other requests are short.
	err := s.Close()
	if !handlers.wait() {
		klog.InfoS("Timed out waiting for in-flight requests; shutting down anyway", "address", l.Addr())
	}
	if serveErr := <-ended; !errors.Is(serveErr, http.ErrServerClosed) {
		return errors.Join(serveErr, err)
	}
	return err
}

func livenessHandler(a Health) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		if err := a.Live(); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		writeText(w, "ok")
	}
}

// readinessHandler serves /readyz as Kubernetes components do. It lists the checks on failure or with ?verbose, and ?exclude=NAME
// skips one.
func readinessHandler(a Health) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		excluded := r.URL.Query()["exclude"]
		var b strings.Builder
		failed := 0
		for _, c := range a.Checks(r.Context()) {
			switch {
			case slices.Contains(excluded, c.Name):
				fmt.Fprintf(&b, "[+]%s excluded: ok\n", c.Name)
			case c.Err != nil:
				failed++
				fmt.Fprintf(&b, "[-]%s failed: %v\n", c.Name, c.Err)
			default:
				fmt.Fprintf(&b, "[+]%s ok\n", c.Name)
			}
		}
		switch {
		case failed > 0:
			http.Error(w, b.String()+"readyz check failed", http.StatusServiceUnavailable)
		case r.URL.Query().Has("verbose"):
			writeText(w, b.String()+"readyz check passed\n")
		default:
			writeText(w, "ok")
		}
	}
}

func writeText(w http.ResponseWriter, s string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	if _, err := w.Write([]byte(s)); err != nil {
		klog.V(4).InfoS("Cannot write the response", "err", err)
	}
}

// WriteJSON writes v as a JSON response.
func WriteJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(v); err != nil {
		klog.V(4).InfoS("Cannot write the response", "err", err)
	}
}
