package workload_test

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/workload"
)

// downgradeState rewrites the state into the form that nodelet stored in v0.0.0-4. In the format string fields, %[2]q
// stands for the ID of the desired revision.
func (n *fakeNode) downgradeState(fields string) {
	current, err := json.Marshal(n.state.Rollout.Current)
	require.NoError(n.t, err)
	text := fmt.Appendf(nil, `{"rollout": {"current": %[1]s, "replicas": 2, "declared": %[2]q, `+fields+`}}`, current, n.state.Rollout.Declared)
	n.state = workload.State{}
	require.NoError(n.t, json.Unmarshal(text, &n.state))
}

func TestUpgradeKeepsRevisions(t *testing.T) {
	w := newFakeNode(t, deployment(2, "a:1", "1"))
	w.run(10)
	w.downgradeState(`"complete": true`)
	require.Empty(t, w.run(10), "nothing restarts")

	w.workload, w.broken = deployment(2, "a:2", "1"), "a:2"
	require.Equal(t, "  20  web-1 changes to a:2", w.run(5))
	w.downgradeState(`"unproven": [%[2]q]`)
	require.Empty(t, w.run(5), "the trial continues")

	w.downgradeState(`"unproven": [%[2]q], "failed": true`)
	require.Equal(t, "  30  web-1 changes to a:1", w.run(10), "a failed pod goes back")

	w.downgradeState(`"unproven": [%[2]q], "failed": true, "failedPod": "web-1"`)
	require.Empty(t, w.run(100), "a rollback stays")
	require.Equal(t, apps.ReasonRolledBack, w.status.Reason)
}
