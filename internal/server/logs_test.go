package server_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/server"
)

func staticLog(text string) agentapi.LogStream {
	return func(_ context.Context, w io.Writer, flush func() error) error {
		_, err := io.WriteString(w, text)
		return errors.Join(err, flush())
	}
}

func TestContainerLogs(t *testing.T) {
	a := &fakeAgent{log: staticLog("hello\n")}
	code, kind, body := get(t, a, "/containerLogs/shop/web/app?follow=true&previous=false&timestamps&tailLines=0&limitBytes=5&sinceTime=2026-01-02T03:04:05Z&stream=Stderr&followRestarts=1")
	require.Equal(t, http.StatusOK, code)
	require.Equal(t, "text/plain; charset=utf-8", kind)
	require.Equal(t, "hello\n", body)
	require.Equal(t, agentapi.LogRequest{
		Namespace: "shop", Pod: "web", Container: "app", FollowRestarts: true,
		Options: corev1.PodLogOptions{
			Container: "app", Follow: true, Timestamps: true, TailLines: new(int64(0)), LimitBytes: new(int64(5)),
			SinceTime: &metav1.Time{Time: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)}, Stream: new("Stderr"),
		},
	}, a.logRequest)
	_, _, _ = get(t, a, "/containerLogs/shop/web/app")
	require.Equal(t, agentapi.LogRequest{Namespace: "shop", Pod: "web", Container: "app", Options: corev1.PodLogOptions{Container: "app"}}, a.logRequest)
}

func TestLogHistory(t *testing.T) {
	a := &fakeAgent{log: staticLog("hello\n")}
	code, _, body := get(t, a, "/logHistory?kind=Deployment&namespace=shop&name=web&container=app&timestamps=true")
	require.Equal(t, http.StatusOK, code)
	require.Equal(t, "hello\n", body)
	require.Equal(t, agentapi.LogHistoryRequest{
		Kind: "Deployment", Namespace: "shop", Name: "web", Options: corev1.PodLogOptions{Container: "app", Timestamps: true},
	}, a.historyRequest)

	code, _, body = get(t, a, "/logHistory?name=web&follow=true")
	require.Equal(t, http.StatusBadRequest, code)
	require.Contains(t, body, "neither follow nor previous")
}

func TestContainerLogsRefused(t *testing.T) {
	for query, want := range map[string]struct {
		code int
		text string
	}{
		"tailLines=-1":        {422, "tailLines: -1 is less than 0"},
		"tailLines=many":      {400, `tailLines: "many" is not an integer`},
		"limitBytes=0":        {422, "limitBytes: 0 is less than 1"},
		"sinceSeconds=0":      {422, "sinceSeconds: 0 is less than 1"},
		"sinceTime=yesterday": {400, `sinceTime: "yesterday" is not a time such as 2026-01-02T03:04:05Z`},
		"stream=stdout":       {422, `stream: "stdout" must be All, Stdout or Stderr`},
		"sinceSeconds=1&sinceTime=2026-01-02T03:04:05Z": {422, "sinceSeconds and sinceTime cannot be combined"},
	} {
		code, _, body := get(t, &fakeAgent{log: staticLog("")}, "/containerLogs/shop/web/app?"+query)
		require.Equal(t, want.code, code, query)
		require.Equal(t, "invalid query: "+want.text+"\n", body)
	}
	code, _, body := get(t, &fakeAgent{err: agentapi.NewStatusError(http.StatusNotFound, "pod %q does not exist", "web")}, "/containerLogs/shop/web/app")
	require.Equal(t, http.StatusNotFound, code)
	require.Equal(t, "pod \"web\" does not exist\n", body)
	code, _, _ = get(t, &fakeAgent{err: errors.New("the disk is gone")}, "/containerLogs/shop/web/app")
	require.Equal(t, http.StatusInternalServerError, code)
}

// A client can distinguish a truncated log from a complete one.
func TestTruncatedContainerLogs(t *testing.T) {
	a := &fakeAgent{log: func(_ context.Context, w io.Writer, flush func() error) error {
		_, err := io.WriteString(w, "half")
		return errors.Join(err, flush(), errors.New("the disk is gone"))
	}}
	s := httptest.NewServer(server.Handler(a))
	defer s.Close()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, s.URL+"/containerLogs/shop/web/app", http.NoBody)
	require.NoError(t, err)
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer func() { require.NoError(t, resp.Body.Close()) }()
	text, err := io.ReadAll(resp.Body)
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	require.Equal(t, "half", string(text))
}

func TestCanceledRequestReportsShutdown(t *testing.T) {
	code, _, body := get(t, &fakeAgent{err: context.Canceled}, "/containerLogs/shop/web/app")
	require.Equal(t, http.StatusServiceUnavailable, code)
	require.Contains(t, body, "the agent is stopping")
}
