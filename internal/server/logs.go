package server

import (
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
			refused(w, err)
			return
		}
		stream, err := a.Logs(q)
		if err != nil {
			refused(w, err)
			return
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		flush := http.NewResponseController(w).Flush
		if q.Options.Follow {
			if err := flush(); err != nil { // the client may wait long for the first line
				return
			}
		}
		err = stream(r.Context(), w, flush)
		if err == nil || r.Context().Err() != nil {
			return
		}
		// The status is sent already. A connection that breaks tells the client that
		// this is not all.
		klog.V(2).InfoS("Cannot send a log", "pod", q.Namespace+"/"+q.Pod, "container", q.Container, "err", err)
		panic(http.ErrAbortHandler)
	}
}

// refused answers with an error.
func refused(w http.ResponseWriter, err error) {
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
		return q, agentapi.Refuse(http.StatusBadRequest, "cannot decode the query: %v", err)
	}
	p := parameters{values: v}
	o := &q.Options
	o.Container = q.Container
	o.Follow, o.Previous, o.Timestamps = p.flag("follow"), p.flag("previous"), p.flag("timestamps")
	q.Restarts = p.flag(agentapi.RestartsParameter)
	o.TailLines = p.number("tailLines", 0)
	o.LimitBytes = p.number("limitBytes", 1)
	o.SinceSeconds = p.number("sinceSeconds", 1)
	o.SinceTime = p.time("sinceTime")
	o.Stream = p.stream("stream")
	if o.SinceSeconds != nil && o.SinceTime != nil {
		p.refuse(http.StatusUnprocessableEntity, "sinceSeconds and sinceTime exclude each other")
	}
	return q, p.err
}

// parameters reads a query and keeps the first error.
type parameters struct {
	values url.Values
	err    error
}

func (p *parameters) refuse(code int, format string, args ...any) {
	if p.err == nil {
		p.err = agentapi.Refuse(code, "cannot use the query: "+format, args...)
	}
}

// flag has the rules of Kubernetes: what is there counts as true unless it says
// that it is not.
func (p *parameters) flag(name string) bool {
	if !p.values.Has(name) {
		return false
	}
	value := p.values.Get(name)
	return value != "false" && value != "0"
}

func (p *parameters) number(name string, least int64) *int64 {
	text := p.values.Get(name)
	if text == "" {
		return nil
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		p.refuse(http.StatusBadRequest, "%s: %q is not a whole number", name, text)
	} else if n < least {
		p.refuse(http.StatusUnprocessableEntity, "%s: %d is less than %d", name, n, least)
	}
	return &n
}

func (p *parameters) time(name string) *metav1.Time {
	text := p.values.Get(name)
	if text == "" {
		return nil
	}
	t, err := time.Parse(time.RFC3339, text)
	if err != nil {
		p.refuse(http.StatusBadRequest, "%s: %q is not a time such as 2026-01-02T03:04:05Z", name, text)
	}
	return &metav1.Time{Time: t}
}

func (p *parameters) stream(name string) *string {
	text := p.values.Get(name)
	switch text {
	case "":
		return nil
	case corev1.LogStreamAll, corev1.LogStreamStdout, corev1.LogStreamStderr:
		return &text
	}
	p.refuse(http.StatusUnprocessableEntity, "%s: %q is none of All, Stdout and Stderr", name, text)
	return nil
}
