package deploy

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/server"
	"nodelet.dev/nodelet/internal/test/clitest"
)

func TestRolloutStatusFindsAnApplicationWhileTheAgentStarts(t *testing.T) {
	dir := t.TempDir()
	var polls atomic.Int32
	clitest.ServeFakeAgent(t, dir, func(w http.ResponseWriter, _ *http.Request) {
		if polls.Add(1) <= 2 {
			server.WriteJSON(w, agentapi.RolloutList{Pending: "the agent has not read its manifests yet"})
			return
		}
		server.WriteJSON(w, agentapi.RolloutList{Items: []agentapi.Rollout{{
			Kind: "Deployment", Namespace: "default", Name: "web", Origin: "/manifests/shop.yaml",
			Phase: apps.RolloutComplete, Reason: apps.ReasonAvailable,
		}}})
	})
	var out strings.Builder
	cmd := rolloutStatusCommand()
	cmd.SetOut(&out)
	cmd.SetArgs([]string{"shop", "--run-dir", dir})
	require.NoError(t, cmd.ExecuteContext(t.Context()))
	require.Contains(t, out.String(), "deployment/web successfully rolled out")
}
