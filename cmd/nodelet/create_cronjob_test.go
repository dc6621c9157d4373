package main

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/internal/agent"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/server"
)

func TestCronJobWaitStartsNoJobWithOlderAgent(t *testing.T) {
	dir := t.TempDir()
	listener, err := (&net.ListenConfig{}).Listen(t.Context(), "unix", filepath.Join(dir, agent.SocketName))
	require.NoError(t, err)
	s := &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		assert.Equal(t, http.MethodGet, r.Method, r.URL.Path)
		server.WriteJSON(w, agentapi.Status{Workloads: []agentapi.WorkloadState{{Kind: "CronJob", Namespace: "default", Name: "backup"}}})
	})}}
	s.Start()
	defer s.Close()
	cmd := root()
	cmd.SetOut(io.Discard)
	cmd.SetArgs([]string{"create", "job", "--from", "cronjob/backup", "--wait", "--run-dir", dir})
	require.ErrorIs(t, cmd.ExecuteContext(t.Context()), client.ErrOlderAgent)
}
