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

	"nodelet.dev/nodelet/internal/pod/reach"
)

// httpProber sends a GET request. Kubernetes' pkg/probe/http does not distinguish timeouts from other failures, and at
// -v=4 it logs request headers and response bodies, which may hold credentials.
type httpProber struct {
	client  *http.Client
	request *http.Request
	timeout time.Duration
}

func newHTTPProber(t *ProbeTarget, get *corev1.HTTPGetAction, userAgent string, timeout time.Duration) (*httpProber, error) {
	r, err := reach.Request(t.Container, t.IP, get, userAgent)
	if err != nil {
		return nil, err
	}
	return &httpProber{request: r, timeout: timeout, client: reach.Client()}, nil
}

func (p *httpProber) probe(ctx context.Context) (r Result, output string, err error) {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	response, err := p.client.Do(p.request.WithContext(ctx))
	if err != nil {
		return failureResult(ctx, err), describeHTTPError(ctx, err, p.timeout), nil
	}
	defer func() { _ = response.Body.Close() }() // a failure to close does not fail the probe
	var redirectBody bytes.Buffer
	body := io.Discard
	redirect := response.StatusCode >= http.StatusMultipleChoices && response.StatusCode < http.StatusBadRequest
	if redirect {
		body = &redirectBody
	}
	if _, err := io.Copy(body, io.LimitReader(response.Body, maxBodyBytes)); err != nil {
		return failureResult(ctx, err), describeHTTPError(ctx, err, p.timeout), nil
	}
	switch {
	case redirect:
		return Warning, "Probe terminated redirects, Response body: " + redirectBody.String(), nil
	case response.StatusCode >= http.StatusOK && response.StatusCode < http.StatusMultipleChoices:
		return Success, "", nil
	}
	// Omit the body, which may contain sensitive data.
	return rejection, fmt.Sprintf("HTTP probe failed with statuscode: %d", response.StatusCode), nil
}

// describeHTTPError returns the event message for a failed request.
func describeHTTPError(ctx context.Context, err error, timeout time.Duration) string {
	if timedOut(ctx, err) {
		return fmt.Sprintf("no response within %v: %v", timeout, err)
	}
	if e, ok := errors.AsType[*url.Error](err); ok {
		return fmt.Sprintf("%s %q: %v", e.Op, e.URL, e.Err)
	}
	return err.Error()
}
