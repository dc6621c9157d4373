package revision_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/pod"
)

// Nodelet 0.4.0 held a release with any other command if its pod opened no port, and stored that in the failure.
func TestStoredRepairStaysWhateverItsCommandIs(t *testing.T) {
	n := settledNode(t)
	n.RepairSince = func(string) pod.Repair { return pod.Repair{Container: "main"} }
	n.release("v2")
	n.crash(3)
	require.Contains(t, n.encode(n.history), `"mayBeRepair":true`)

	n.RepairSince = nil
	n.wait(time.Hour)
	require.Equal(t, revision.NoRollback, n.history.State)
	require.Contains(t, n.history.Outlook(revision.Manifest{}).String(), "it may be a repair")

	n.OnFailure = apps.OnFailureRollback
	n.judge()
	require.Equal(t, revision.Restored, n.history.State)
}

// The repair becomes the good revision in the same call that begins the next release.
func TestRepairIsComparedWithThePromotedCandidate(t *testing.T) {
	n := settledNode(t)
	n.release("idle")
	n.serve(n.a)
	n.RepairSince = func(template string) pod.Repair {
		return map[string]pod.Repair{"idle": {Container: "main", Ends: true}}[template]
	}
	n.release("v3")
	n.crash(3)
	require.Equal(t, revision.NoRollback, n.history.State)
}

func TestRepairThatHasYetToGoBackIsKeptByItsMigration(t *testing.T) {
	n := settledNode(t)
	n.a.Containers[0].HasData = true
	n.RepairSince = func(string) pod.Repair { return pod.Repair{Container: "main"} }
	n.OnFailure = apps.OnFailureRollback
	n.release("v2")
	n.wait(deadline)
	require.Equal(t, revision.Restored, n.history.State)

	n.OnFailure = ""
	n.judge()
	require.Equal(t, revision.NoRollback, n.history.State)
}
