package applycheck

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/source/manifests"
	"nodelet.dev/nodelet/internal/test/clitest"
)

func TestOutcomeIsUnknownWithoutAnAnswerForTheManifestDirectory(t *testing.T) {
	manifestDir := t.TempDir()
	for want, answer := range map[string]*agentapi.RolloutList{
		"the agent does not answer":                  nil,
		"the agent is shutting down":                 {Pending: "the agent is shutting down"},
		"the agent reads another manifest directory": {ManifestDir: t.TempDir()},
	} {
		runDir := t.TempDir()
		if answer != nil {
			clitest.ServeFakeAgent(t, runDir, func(w http.ResponseWriter, _ *http.Request) { assert.NoError(t, json.NewEncoder(w).Encode(answer)) })
		}
		rollouts := newInstalledRollouts(t.Context(), client.New(runDir), manifestDir)
		for _, kind := range []string{"Deployment", "StatefulSet", "DaemonSet", "Job", "CronJob", "Pod", "SidecarSet"} {
			_, err := rollouts.isReleaseFailing(manifests.NewRef(kind, "", "web"), false)
			require.EqualError(t, err, want, kind)
		}
		isFailing, err := rollouts.isReleaseFailing(manifests.NewRef("Secret", "", "web"), true)
		require.NoError(t, err, "a Secret has no rollout")
		require.False(t, isFailing)
	}
}
