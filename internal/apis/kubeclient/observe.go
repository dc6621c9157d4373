package kubeclient

import (
	"net/http"
	"sync/atomic"
	"time"
)

// Observer receives each request, with the time until its response headers. code is zero if there was no response.
type Observer func(host, method string, code int, took time.Duration)

// Observe sets the observer of later requests.
func (c *Client) Observe(o Observer) { c.observer.Store(&o) }

type observedTransport struct {
	next     http.RoundTripper
	observer *atomic.Pointer[Observer]
}

// RoundTrip implements http.RoundTripper.
func (t observedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	began := time.Now()
	response, err := t.next.RoundTrip(r)
	if observe := t.observer.Load(); observe != nil {
		code := 0
		if err == nil {
			code = response.StatusCode
		}
		(*observe)(r.URL.Host, r.Method, code, time.Since(began))
	}
	return response, err
}

// WrappedRoundTripper lets client-go reach the transport, for example to close its idle connections.
func (t observedTransport) WrappedRoundTripper() http.RoundTripper { return t.next }
