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

// ask asks nodelet for a path and has its answer read.
func (a *agent) ask(ctx context.Context, path string, read func(io.Reader) error) (err error) {
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, "unix", a.path("run", "nodelet.sock"))
	}}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://nodelet"+path, http.NoBody)
	if err != nil {
		return err
	}
	answer, err := transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, answer.Body.Close()) }()
	return read(answer.Body)
}

// shows waits until nodelet itself shows so many ready pods.
func (a *agent) shows(ctx context.Context, n int) error {
	return a.await(ctx, 5*pollFine, func() (bool, error) {
		var list corev1.PodList
		if a.ask(ctx, "/pods", func(r io.Reader) error { return json.NewDecoder(r).Decode(&list) }) != nil {
			return false, ctx.Err() // not there yet
		}
		ready := 0
		for i := range list.Items {
			if st := list.Items[i].Status; st.Phase == corev1.PodRunning && len(st.ContainerStatuses) > 0 && st.ContainerStatuses[0].Ready {
				ready++
			}
		}
		return ready == n, nil
	})
}
