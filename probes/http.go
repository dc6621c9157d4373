package probes

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/reach"
)

// request is an HTTP probe.
type request struct {
	client  *http.Client
	request *http.Request
	timeout time.Duration
}

func newRequest(t *pod.ProbeTarget, get *corev1.HTTPGetAction, userAgent string, timeout time.Duration) (*request, error) {
	r, err := reach.Request(t.Container, t.IP, get, userAgent)
	if err != nil {
		return nil, err
	}
	return &request{request: r, timeout: timeout, client: reach.Client()}, nil
}

func (q *request) ask(ctx context.Context) (r Result, said string, err error) {
	ctx, cancel := context.WithTimeout(ctx, q.timeout)
	defer cancel()
	response, err := q.client.Do(q.request.WithContext(ctx))
	if err != nil {
		return failure(ctx, err), why(ctx, err, q.timeout), nil
	}
	defer func() { _ = response.Body.Close() }() // what was read is what counts
	var kept bytes.Buffer
	body := io.Discard
	redirect := response.StatusCode >= http.StatusMultipleChoices && response.StatusCode < http.StatusBadRequest
	if redirect {
		body = &kept
	}
	if _, err := io.Copy(body, io.LimitReader(response.Body, maxBodyBytes)); err != nil {
		return failure(ctx, err), why(ctx, err, q.timeout), nil
	}
	switch {
	case redirect:
		return Warning, "Probe terminated redirects, Response body: " + kept.String(), nil
	case response.StatusCode >= http.StatusOK && response.StatusCode < http.StatusMultipleChoices:
		return Success, "", nil
	}
	// The body may hold what is nobody's business, so it is not told.
	return Failure, fmt.Sprintf("HTTP probe failed with statuscode: %d", response.StatusCode), nil
}

// why says why a request failed, without the words of the library around it.
func why(ctx context.Context, err error, timeout time.Duration) string {
	if timedOut(ctx, err) {
		return fmt.Sprintf("no answer within %v: %v", timeout, err)
	}
	if e, ok := errors.AsType[*url.Error](err); ok {
		return fmt.Sprintf("%s %q: %v", e.Op, e.URL, e.Err)
	}
	return err.Error()
}
