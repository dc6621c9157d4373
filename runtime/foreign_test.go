package runtime_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/runtime/convert"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// runOtherAgentsSandbox creates another agent's sandbox, with the standard labels but not the ownership label.
func runOtherAgentsSandbox(tb testing.TB, server *fakecri.Server) string {
	tb.Helper()
	response, err := server.RunPodSandbox(tb.Context(), &runtimeapi.RunPodSandboxRequest{Config: &runtimeapi.PodSandboxConfig{
		Metadata: &runtimeapi.PodSandboxMetadata{Name: "theirs", Namespace: "other", Uid: "uid-theirs"},
		Labels:   map[string]string{convert.LabelPodName: "theirs", convert.LabelPodNamespace: "other", convert.LabelPodUID: "uid-theirs"},
	}})
	require.NoError(tb, err)
	return response.GetPodSandboxId()
}
