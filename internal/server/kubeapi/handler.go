// Package kubeapi serves a read-only Kubernetes API over snapshots of the agent's state.
//
// It has no goroutine of its own: a request takes a new snapshot if the state has changed, and the differences between
// snapshots are the events of watches.
//
// # Limits
//
// The guide on kubectl has the limits on requests. The others are:
//
//   - Administrators and view credentials each get 128 connections, and one pod 96.
//   - An address gets 128 unauthenticated connections, or 96 on the port for pods. At 512 in all, the busiest address loses its
//     oldest one.
//   - Request headers may have 1 MiB, and bodies 16 KiB. A client that accepts no data for 10 seconds is dropped.
//   - A watch can resume within the last 1 MiB of changes. From an older version, or after an agent restart, it gets status 410
//     and the client lists again. Changes within 100 ms may arrive as one event.
package kubeapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/server"
)

const (
	// maxBody limits the body of an access review. No other body is read.
	maxBody = 16 << 10
	// stallTimeout is how long a client may take to send a body, or to accept one write.
	stallTimeout = 10 * time.Second
)

// Options connect the API to the agent.
type Options struct {
	// Version is the Kubernetes version to report, such as v1.37.2+nodelet-1.0.0.
	Version string
	// Kubelet serves logs and streams.
	Kubelet server.Kubelet
	// Snapshot returns the current state. Calls do not overlap.
	Snapshot func(context.Context) (Snapshot, error)
	// Sync runs before each read of a kind that manifests declare. It waits until the agent has read all manifests
	// written so far. An error fails the read, which could otherwise return stale data.
	Sync func(context.Context) error
	// Usage measures the node and the pods. It may return a partial result with an error.
	Usage func(context.Context, []corev1.Pod) (*statsapi.Summary, error)
}

type handler struct {
	Options
	builtin                 *catalog
	store                   *store
	kubelet                 *http.ServeMux
	reviews                 runtime.Decoder
	reads, watches, streams *limiter
}

// New returns the API's handler, which expects authenticated requests. Open requests end when ctx is done.
func New(ctx context.Context, o Options) http.Handler {
	h := &handler{
		Options: o, builtin: newCatalog(nil, o.Version), kubelet: http.NewServeMux(), reviews: reviewDecoder(),
		reads: newLimiter(maxReads, maxPodReads), watches: newLimiter(maxWatches, maxPodWatches), streams: newLimiter(maxStreams, maxPodStreams),
	}
	h.store = newStore(o.Snapshot, h.builtin)
	server.KubeletRoutes(h.kubelet, o.Kubelet)
	server.UsageRoutes(h.kubelet, o.Kubelet)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		bounded, cancel := context.WithCancel(r.Context())
		defer cancel()
		defer context.AfterFunc(ctx, cancel)()
		out := &response{w, http.NewResponseController(w)}
		if err := h.serve(out, r.WithContext(bounded)); err != nil {
			writeError(out, err)
		}
		out.setDeadline() // for the server's final flush
	})
}

// serve returns an error only if it has written nothing.
func (h *handler) serve(w *response, r *http.Request) error {
	if r.Header.Get("Impersonate-User") != "" {
		return newStatusError(http.StatusForbidden, "nodelet does not support impersonation")
	}
	q, limit := parseRequest(r), h.reads
	if q.verb() == "watch" {
		limit = h.watches
	} else if q.subresource == "log" || isSession(q.subresource) {
		limit = h.streams
	}
	return limit.run(q.user, func() error {
		c, err := h.admit(q)
		if err != nil {
			return err
		}
		if q.resource.Empty() {
			return h.servePath(w, q, c)
		}
		q.kind = c.find(q.resource)
		if !q.fitsKind() {
			return errNoRoute()
		}
		return h.serveResource(w, q)
	})
}

// admit applies RBAC to a pod's request, and returns the catalog of served kinds. It reads the agent's state only when
// necessary, so that health checks and logs work while the agent is stuck.
func (h *handler) admit(q request) (*catalog, error) {
	a, first := q.attributes(), server.FirstSegment(q.URL.Path)
	mayBeCustom := (first == "apis" || first == "openapi") && h.builtin.find(q.resource) == nil
	if !mayBeCustom && (q.user.Pod == "" || isPublic(a)) {
		return h.builtin, nil
	}
	st, err := h.currentState(q, q.URL.Path == "/apis" || !q.resource.Empty()) // discovery begins with /apis
	if err != nil {
		return nil, err
	}
	return st.catalog, st.authorizePod(q.user, a)
}

// currentState returns the current state. With sync, it includes the manifests that the user has just written. sync is
// ignored for pods, which must not be able to trigger manifest scans.
func (h *handler) currentState(q request, sync bool) (*state, error) {
	if sync && q.user.Pod == "" {
		if err := h.Sync(q.Context()); err != nil {
			return nil, newStatusError(http.StatusServiceUnavailable, "cannot read the agent's state: %v", err)
		}
	}
	return h.store.state(q.Context(), 0, readMaxAge)
}

func (h *handler) servePath(w *response, q request, c *catalog) error {
	if q.Method != http.MethodGet {
		return errNoRoute()
	}
	if document, ok := c.discovery[strings.TrimSuffix(q.URL.Path, "/")]; ok {
		writeJSON(w, http.StatusOK, document)
		return nil
	}
	return h.serveNode(w, q, q.URL.Path)
}

func (h *handler) serveResource(w *response, q request) error {
	verb := q.verb()
	switch err := authorize(q.user, verb, q.kind, q.subresource); {
	case errors.Is(err, errReadOnly):
		return h.refuseWrite(q)
	case errors.Is(err, errNotServed) && q.subresource != "":
		return errNoRoute()
	case errors.Is(err, errNotServed):
		return apierrors.NewMethodNotSupported(q.kind.groupResource(), verb)
	case err != nil:
		return apierrors.NewForbidden(q.kind.groupResource(), q.name, err)
	case q.subresource == "proxy":
		return h.proxyNode(w, q)
	case q.subresource != "":
		return h.stream(w, q)
	case verb == "create":
		return h.review(w, q)
	case verb == "watch":
		return h.watch(w, q)
	}
	return h.read(w, q)
}

func errNoRoute() error {
	return newStatusError(http.StatusNotFound, "the server could not find the requested resource")
}

// get returns the object that a request names.
func (h *handler) get(q request) (objects.Object, error) {
	all, err := h.store.state(q.Context(), 0, readMaxAge)
	if err != nil {
		return nil, err
	}
	o := all.objects[key{q.kind.id, q.namespace, q.name}]
	if o == nil {
		return nil, apierrors.NewNotFound(q.kind.groupResource(), q.name)
	}
	return o, nil
}

// response disconnects a client that stops reading. The deadline is cleared after each write, because HTTP/2 also
// enforces it on an idle stream.
type response struct {
	http.ResponseWriter
	control *http.ResponseController
}

func (w *response) setDeadline()   { _ = w.control.SetWriteDeadline(time.Now().Add(stallTimeout)) }
func (w *response) clearDeadline() { _ = w.control.SetWriteDeadline(time.Time{}) }

// Write implements http.ResponseWriter.
func (w *response) Write(b []byte) (int, error) {
	w.setDeadline()
	defer w.clearDeadline()
	return w.ResponseWriter.Write(b)
}

// FlushError is for http.ResponseController.
func (w *response) FlushError() error {
	w.setDeadline()
	defer w.clearDeadline()
	return w.control.Flush()
}

// Unwrap is for http.ResponseController.
func (w *response) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func writeJSON(w http.ResponseWriter, code int, v any) {
	w.Header().Set("Content-Type", runtime.ContentTypeJSON)
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(v) // fails only if the client is gone
}

func writeError(w http.ResponseWriter, err error) {
	status := statusOf(err)
	if status.Details != nil && status.Details.RetryAfterSeconds > 0 {
		w.Header().Set("Retry-After", strconv.Itoa(int(status.Details.RetryAfterSeconds)))
	}
	writeJSON(w, int(status.Code), status)
}

func statusOf(err error) metav1.Status {
	statusErr, ok := errors.AsType[*apierrors.StatusError](err)
	if !ok {
		statusErr = apierrors.NewInternalError(err)
	}
	status := statusErr.Status()
	status.APIVersion, status.Kind = "v1", "Status"
	return status
}

// newStatusError returns an error with the usual reason for an HTTP status.
func newStatusError(code int, format string, args ...any) error {
	err := apierrors.NewGenericServerResponse(code, "", corev1.Resource(""), "", "", 0, false)
	err.ErrStatus.Message, err.ErrStatus.Details = fmt.Sprintf(format, args...), nil
	return err
}
