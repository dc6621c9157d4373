package revision_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/revision"
)

// keptNode returns a node whose only pod keeps v2, which has failed after it may have migrated its data.
func keptNode(t *testing.T) *fakeNode {
	t.Helper()
	n := settledNode(t)
	n.Pods = n.Pods[:1]
	n.a.Containers[0].HasData = true
	n.release("v2")
	n.serve(n.a)
	n.wait(15 * time.Second)
	n.crash(3)
	require.Equal(t, noRollback, n.outcome())
	return n
}

// comeBack restarts pod a after the longest back-off, and makes it available.
func (n *fakeNode) comeBack() {
	n.wait(5 * time.Minute)
	n.start(n.a, n.a.Template, n.a.Containers[0].Inputs)
	n.serve(n.a)
}

func TestFailedReleasePassesOnlyAfterTenMinutesWithoutACrash(t *testing.T) {
	n := keptNode(t)
	for _, life := range []time.Duration{15 * time.Second, 15 * time.Second, 15 * time.Second, 9 * time.Minute} {
		n.comeBack()
		n.wait(life)
		require.NotNil(t, n.history.RecoversFrom())
		require.True(t, n.history.IsUndecided())
		n.crash(1)
		require.Equal(t, noRollback, n.outcome())
	}
	n.comeBack()
	n.expectAfter(10*time.Minute, revision.Settled)
	require.Equal(t, "v2", n.history.LastGood().Template)
	require.Nil(t, n.history.RecoversFrom())
	require.Empty(t, n.history.CrashedLate)
}

func TestCrashBesideAnAvailablePodRestartsTheTenMinutes(t *testing.T) {
	n := settledNode(t)
	n.OnFailure = apps.OnFailureHold
	n.release("v2")
	n.start(n.b, "v2", inputs("v2", "1"))
	n.crash(3)
	n.serve(n.b)
	n.wait(9 * time.Minute)
	n.crash(1)
	n.expectAfter(10*time.Minute, revision.Settled)
}

func TestUserCanRollBackUntilAFailedReleaseHasPassed(t *testing.T) {
	for served, want := range map[time.Duration]string{0: rolledBack, 9 * time.Minute: rolledBack, 10 * time.Minute: continues} {
		n := keptNode(t)
		n.comeBack()
		n.wait(served)
		n.OnFailure = apps.OnFailureRollback
		n.judge()
		n.wait(time.Second)
		require.Equal(t, want, n.outcome(), "after %s", served)
	}
}

func TestReleaseReturnsAfterTheUsersRollbackOnlyIfTheGoodRevisionFails(t *testing.T) {
	n := keptNode(t)
	n.OnFailure = apps.OnFailureRollback
	n.judge()
	n.restore()
	n.serve(n.a)
	n.wait(time.Hour)
	require.Equal(t, revision.Restored, n.history.State, "a retry would run the migration again")
	n.crash(3)
	n.expectAfter(10*time.Minute, revision.Trial)
	n.release("v2")
	n.serve(n.a)
	n.expectAfter(10*time.Minute, revision.Settled)
}

func TestNextReleaseDoesNotPromoteACrashLoop(t *testing.T) {
	for name, c := range map[string]struct {
		act  func(n *fakeNode)
		good string
	}{
		"it serves when the next release arrives": {func(n *fakeNode) { n.comeBack(); n.release("v3") }, "v1"},
		"it serves while the next release waits":  {func(n *fakeNode) { n.Desired.Template = "v3"; n.comeBack() }, "v1"},
		"it then serves for ten minutes":          {func(n *fakeNode) { n.Desired.Template = "v3"; n.comeBack(); n.wait(10 * time.Minute) }, "v2"},
		"it serves when a value is edited": {func(n *fakeNode) {
			n.comeBack()
			n.Desired.Values = inputs("", "2")
			n.judge()
			n.start(n.a, "v2", inputs("v2", "2"))
		}, "v1"},
		"a release that only started late": {func(n *fakeNode) { n.release("v3"); n.crash(3); n.comeBack(); n.release("v4") }, "v3"},
		"a corrected value is another revision": {func(n *fakeNode) {
			n.Desired.Values = inputs("", "2")
			n.start(n.a, "v2", inputs("v2", "2"))
			n.serve(n.a)
			n.release("v3")
		}, "v2"},
	} {
		t.Run(name, func(t *testing.T) {
			n := keptNode(t)
			c.act(n)
			require.Equal(t, c.good, n.history.LastGood().Template)
		})
	}
}

func TestOutageOfTheGoodRevisionDoesNotExcuseACrashLoop(t *testing.T) {
	n := restoredNode(t)
	n.serve(n.a)
	n.crash(3)
	n.release("v2")
	n.comeBack()
	n.crash(1)
	require.Equal(t, rolledBack, n.outcome())
}
