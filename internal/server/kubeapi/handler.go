// Package kubeapi serves a read-only Kubernetes API over snapshots of the agent's state.
//
// It has no goroutine of its own: a request takes a new snapshot if the state has changed, and the differences between
// snapshots are the events of watches.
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
	"nodelet.dev/nodelet/internal/server/kubeapi/access"
)

const (
	// Limits on concurrent requests. Streams are logs, exec, attach and port forwarding.
	maxReads, maxWatches, maxStreams = 64, 256, 256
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
	// Sync runs before each read of a declared kind. It waits until the agent has read the manifests written so far.
	// An error fails the read, which could otherwise report on a previous version.
	Sync func(context.Context) error
	// Usage measures the node and the pods. It may return a partial result with an error.
	Usage func(context.Context, []corev1.Pod) (*statsapi.Summary, error)
}

type handler struct {
	Options
	kinds                   []*kind
	documents               map[string]any // by path
	store                   *store
	kubelet                 *http.ServeMux
	reviews                 runtime.Decoder
	reads, watches, streams limiter
}

// New returns the API's handler, which expects authenticated requests. Open requests end when ctx is done.
func New(ctx context.Context, o Options) http.Handler {
	h := &handler{
		Options: o, kinds: kinds(), store: newStore(o.Snapshot), kubelet: http.NewServeMux(), reviews: reviewDecoder(),
		reads: make(limiter, maxReads), watches: make(limiter, maxWatches), streams: make(limiter, maxStreams),
	}
	h.documents = documents(h.kinds, o.Version)
	server.KubeletRoutes(h.kubelet, o.Kubelet)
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

// request is a request for a resource.
type request struct {
	*http.Request
	kind                         *kind
	namespace, name, subresource string
}

// serve returns an error only if it has written nothing.
func (h *handler) serve(w *response, r *http.Request) error {
	if r.Header.Get("Impersonate-User") != "" {
		return failure(http.StatusForbidden, "nodelet does not support impersonation")
	}
	if document, ok := h.documents[strings.TrimSuffix(r.URL.Path, "/")]; ok && r.Method == http.MethodGet {
		writeJSON(w, http.StatusOK, document)
		return nil
	}
	q, found := h.route(r)
	if !found {
		return errNoRoute()
	}
	verb, user := q.verb(), access.UserOf(r.Context())
	switch err := authorize(user, verb, q.kind, q.subresource); {
	case errors.Is(err, errReadOnly):
		return h.reads.run(func() error { return h.refuseWrite(q) })
	case errors.Is(err, errNotServed) && q.subresource != "":
		return errNoRoute()
	case errors.Is(err, errNotServed):
		return apierrors.NewMethodNotSupported(q.kind.groupResource(), verb)
	case err != nil:
		return apierrors.NewForbidden(q.kind.groupResource(), q.name, err)
	case q.subresource != "":
		return h.streams.run(func() error { return h.stream(w, q) })
	case verb == "create":
		return h.reads.run(func() error { return h.review(w, q, user) })
	case verb == "watch":
		return h.watches.run(func() error { return h.watch(w, q) })
	}
	return h.reads.run(func() error { return h.read(w, q) })
}

func errNoRoute() error {
	return failure(http.StatusNotFound, "the server could not find the requested resource")
}

// route parses PREFIX/[namespaces/NAMESPACE/]RESOURCE[/NAME[/SUBRESOURCE]].
func (h *handler) route(r *http.Request) (q request, found bool) {
	for _, k := range h.kinds {
		rest, ok := strings.CutPrefix(r.URL.Path, k.prefix()+"/")
		if !ok {
			continue
		}
		q = request{Request: r, kind: k}
		parts := strings.Split(strings.TrimSuffix(rest, "/"), "/")
		if len(parts) > 2 && parts[0] == "namespaces" {
			q.namespace, parts = parts[1], parts[2:]
		}
		if parts[0] == k.resource && len(parts) <= 3 {
			parts = append(parts, "", "")
			q.name, q.subresource = parts[1], parts[2]
			if k.clusterScoped {
				return q, q.namespace == ""
			}
			return q, q.namespace != "" || q.name == ""
		}
	}
	return q, false
}

func (q request) verb() string {
	switch {
	case q.Method == http.MethodPost:
		return "create"
	case q.Method == http.MethodPut:
		return "update"
	case q.Method != http.MethodGet:
		return strings.ToLower(q.Method)
	case q.name != "":
		return "get"
	case q.flag("watch"):
		return "watch"
	}
	return "list"
}

// flag parses a boolean parameter as the API server does.
func (q request) flag(name string) (set bool) {
	values := q.URL.Query()[name]
	_ = runtime.Convert_Slice_string_To_bool(&values, &set, nil) // it accepts any text
	return set
}

// get returns the object that a request names.
func (h *handler) get(q request) (objects.Object, error) {
	all, err := h.store.state(q.Context(), 0, readMaxAge)
	if err != nil {
		return nil, err
	}
	o := all.objects[key{q.kind.name, q.namespace, q.name}]
	if o == nil {
		return nil, apierrors.NewNotFound(q.kind.groupResource(), q.name)
	}
	return o, nil
}

// limiter bounds the number of concurrent requests.
type limiter chan struct{}

func (l limiter) run(serve func() error) error {
	select {
	case l <- struct{}{}:
		defer func() { <-l }()
		return serve()
	default:
		return apierrors.NewTooManyRequests(fmt.Sprintf("nodelet serves at most %d such requests at a time", cap(l)), 1)
	}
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
	known, ok := errors.AsType[*apierrors.StatusError](err)
	if !ok {
		known = apierrors.NewInternalError(err)
	}
	status := known.Status()
	status.APIVersion, status.Kind = "v1", "Status"
	return status
}

// failure returns an error with the usual reason for an HTTP status.
func failure(code int, format string, args ...any) error {
	err := apierrors.NewGenericServerResponse(code, "", corev1.Resource(""), "", "", 0, false)
	err.ErrStatus.Message, err.ErrStatus.Details = fmt.Sprintf(format, args...), nil
	return err
}
