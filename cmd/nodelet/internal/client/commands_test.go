package client

import (
	"io"
	"net"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
)

// The agent of version 0.5.0 ignores unknown fields, so it would run a repair as the wrong user or in the wrong image.
func TestOlderAgentRunsNoCommandWithOverrides(t *testing.T) {
	c := New(t.TempDir())
	listener, err := new(net.ListenConfig).Listen(t.Context(), "unix", c.Socket)
	require.NoError(t, err)
	mux := http.NewServeMux()
	mux.HandleFunc("POST /workloads/{kind}/{namespace}/{name}/run", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "{}")
	})
	server := &http.Server{Handler: mux}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { require.NoError(t, server.Close()) })

	db := apps.Key{Kind: "StatefulSet", Namespace: "default", Name: "db"}
	_, err = c.RunCommand(t.Context(), db, agentapi.CommandRequest{Command: []string{"repair"}})
	require.NoError(t, err)
	for _, overrides := range []apps.CommandOverrides{{Image: "tools:1"}, {RunAsUser: new(int64(0))}} {
		_, err = c.RunCommand(t.Context(), db, agentapi.CommandRequest{Command: []string{"repair"}, CommandOverrides: overrides})
		require.ErrorContains(t, err, "the running agent is too old")
	}
}
