package server

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/agentapi"
)

// containerLogs serves /containerLogs as a kubelet does.
func containerLogs(a Streams) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		q, err := logRequest(r)
		if err != nil {
			writeError(w, err)
			return
		}
		stream, err := a.Logs(q)
		if err != nil {
			writeError(w, err)
			return
		}
		sendLog(w, r, stream, q.Options.Follow)
	}
}

// logHistory serves /logHistory. It takes the parameters of /containerLogs, except follow and previous.
func logHistory(a Agent) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		q, err := logRequest(r)
		if err == nil && (q.Options.Follow || q.Options.Previous) {
			err = agentapi.NewStatusError(http.StatusBadRequest, "invalid query: the history supports neither follow nor previous")
		}
		var stream agentapi.LogStream
		if err == nil {
			query := r.URL.Query()
			q.Options.Container = query.Get("container")
			stream, err = a.LogHistory(agentapi.LogHistoryRequest{
				Kind: query.Get("kind"), Namespace: query.Get("namespace"), Name: query.Get("name"), Options: q.Options,
			})
		}
		if err != nil {
			writeError(w, err)
			return
		}
		sendLog(w, r, stream, false)
	}
}

func sendLog(w http.ResponseWriter, r *http.Request, stream agentapi.LogStream, follows bool) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	flush := http.NewResponseController(w).Flush
	if follows {
		if err := flush(); err != nil { // send the headers now, because the first line may take long
			return
		}
	}
	err := stream(r.Context(), w, flush)
	if err == nil || r.Context().Err() != nil {
		return
	}
	// The status code has been sent, so only aborting the connection can signal that the log is truncated.
	klog.V(2).InfoS("Cannot send a log", "path", r.URL.Path, "err", err)
	panic(http.ErrAbortHandler)
}

// writeError writes an error response, with the code of an agentapi.StatusError or else 500.
func writeError(w http.ResponseWriter, err error) {
	if errors.Is(err, context.Canceled) { // the only other cause is a disconnected client, which reads no response
		err = agentapi.NewStatusError(http.StatusServiceUnavailable, "the agent is stopping; try again when it is running")
	}
	code := http.StatusInternalServerError
	if e, ok := errors.AsType[*agentapi.StatusError](err); ok {
		code = e.Code
	}
	http.Error(w, err.Error(), code)
}

func logRequest(r *http.Request) (agentapi.LogRequest, error) {
	q := agentapi.LogRequest{Namespace: r.PathValue("namespace"), Pod: r.PathValue("pod"), Container: r.PathValue("container")}
	v, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return q, agentapi.NewStatusError(http.StatusBadRequest, "cannot decode the query: %v", err)
	}
	p := queryParser{values: v}
	o := &q.Options
	o.Container = q.Container
	o.Follow, o.Previous, o.Timestamps = p.flag("follow"), p.flag("previous"), p.flag("timestamps")
	q.FollowRestarts = p.flag(agentapi.RestartsParameter)
	o.TailLines = p.number("tailLines", 0)
	o.LimitBytes = p.number("limitBytes", 1)
	o.SinceSeconds = p.number("sinceSeconds", 1)
	o.SinceTime = p.time("sinceTime")
	o.Stream = p.stream("stream")
	if o.SinceSeconds != nil && o.SinceTime != nil {
		p.fail(http.StatusUnprocessableEntity, "sinceSeconds and sinceTime cannot be combined")
	}
	return q, p.err
}

// queryParser parses query parameters and records the first error.
type queryParser struct {
	values url.Values
	err    error
}

func (p *queryParser) fail(code int, format string, args ...any) {
	if p.err == nil {
		p.err = agentapi.NewStatusError(code, "invalid query: "+format, args...)
	}
}

// flag parses a boolean as Kubernetes does: a present parameter is true unless it is "false" or "0".
func (p *queryParser) flag(name string) bool {
	if !p.values.Has(name) {
		return false
	}
	value := p.values.Get(name)
	return value != "false" && value != "0"
}

func (p *queryParser) number(name string, minimum int64) *int64 {
	text := p.values.Get(name)
	if text == "" {
		return nil
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		p.fail(http.StatusBadRequest, "%s: %q is not an integer", name, text)
	} else if n < minimum {
		p.fail(http.StatusUnprocessableEntity, "%s: %d is less than %d", name, n, minimum)
	}
	return &n
}

func (p *queryParser) time(name string) *metav1.Time {
	text := p.values.Get(name)
	if text == "" {
		return nil
	}
	t, err := time.Parse(time.RFC3339, text)
	if err != nil {
		p.fail(http.StatusBadRequest, "%s: %q is not a time such as 2026-01-02T03:04:05Z", name, text)
	}
	return &metav1.Time{Time: t}
}

func (p *queryParser) stream(name string) *string {
	text := p.values.Get(name)
	switch text {
	case "":
		return nil
	case corev1.LogStreamAll, corev1.LogStreamStdout, corev1.LogStreamStderr:
		return &text
	}
	p.fail(http.StatusUnprocessableEntity, "%s: %q must be All, Stdout or Stderr", name, text)
	return nil
}
