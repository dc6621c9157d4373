package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"

	corev1 "k8s.io/api/core/v1"
)

// get sends a GET request to nodelet's socket, and passes the response body to read.
func (a *agent) get(ctx context.Context, path string, read func(io.Reader) error) (err error) {
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, "unix", a.path("run", "nodelet.sock"))
	}}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://nodelet"+path, http.NoBody)
	if err != nil {
		return err
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, resp.Body.Close()) }()
	return read(resp.Body)
}

// awaitReady waits until nodelet reports n ready pods.
func (a *agent) awaitReady(ctx context.Context, n int) error {
	return a.awaitPods(ctx, n, func(p *corev1.Pod) bool {
		return p.Status.Phase == corev1.PodRunning && len(p.Status.ContainerStatuses) > 0 && p.Status.ContainerStatuses[0].Ready
	})
}

// awaitPods waits until nodelet reports n matching pods.
func (a *agent) awaitPods(ctx context.Context, n int, match func(*corev1.Pod) bool) error {
	return a.await(ctx, 5*pollFine, func() (bool, error) {
		var list corev1.PodList
		if a.get(ctx, "/pods", func(r io.Reader) error { return json.NewDecoder(r).Decode(&list) }) != nil {
			return false, ctx.Err() // not listening yet
		}
		found := 0
		for i := range list.Items {
			if match(&list.Items[i]) {
				found++
			}
		}
		return found == n, nil
	})
}
