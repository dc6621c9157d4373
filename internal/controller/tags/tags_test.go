package tags

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func build(tag, id string) Build { return Build{ID: id, Name: tag + "@" + id} }

// rollout follows the tags a and b, which both start with the build 1.
type rollout struct {
	State
	Known
}

func newRollout() *rollout {
	return &rollout{Good: map[string]Build{"a": {ID: "a1", Name: "a"}, "b": {ID: "b1", Name: "b"}}}
}

// check returns the declared names after a check.
func (r *rollout) check(a, b string) string {
	var updated []string
	if r.State, updated = r.Next(map[string]Build{"a": build("a", a), "b": build("b", b)}, r.Known); len(updated) > 0 {
		r.HasFailed, r.FailedID = false, ""
	}
	return r.NameOf("a") + " " + r.NameOf("b")
}

func TestOnlyMovedTagChanges(t *testing.T) {
	r := newRollout()
	require.Equal(t, "a b", r.check("a1", "b1"))
	require.Equal(t, "a@a2 b", r.check("a2", "b1"))
	require.Equal(t, "a b", r.check("a1", "b1"), "the good build keeps its name")
	require.Equal(t, "a", r.Only([]string{"b"}).NameOf("a"))
}

func TestFailedBuildIsNotTriedAgain(t *testing.T) {
	for _, blamed := range []string{"a2", ""} {
		r := newRollout()
		r.check("a2", "b1")
		r.HasFailed, r.FailedID = true, blamed
		require.Equal(t, "a@a2 b", r.check("a2", "b1"), "the failure stays")
		require.True(t, r.HasFailed)
		require.Equal(t, "a b@b2", r.check("a2", "b2"), "not even with another tag's update")
		require.Equal(t, "a@a3 b@b2", r.check("a3", "b2"))
		require.Equal(t, "a@a3 b@b2", r.check("a2", "b2"), "nor when it is pushed again")
	}
}

func TestBuildThatARestartHasTriedCounts(t *testing.T) {
	r := newRollout()
	r.HasFailed, r.FailedID = true, "a2"
	require.Equal(t, "a b", r.check("a2", "b1"))
	require.Equal(t, "a b@b2", r.check("a2", "b2"))

	r = newRollout()
	r.Good["a"], r.Running = Build{ID: "a2", Name: "a"}, map[string][]string{"a": {"a1", "a2"}}
	require.Equal(t, "a@a2 b", r.check("a2", "b1"), "the other pods get it too")
}

func TestFirstInstallFollowsOnlyOnceItHasStarted(t *testing.T) {
	r := &rollout{}
	require.Equal(t, "a b", r.check("a1", "b1"))
	r.Running = map[string][]string{"a": {"a1"}}
	require.Equal(t, "a@a2 b", r.check("a2", "b1"))
}

func TestEditLeavesFailedBuildBehind(t *testing.T) {
	r := newRollout()
	r.check("a2", "b1")
	r.Failed = []string{"a2"}
	require.Equal(t, "a", r.WithoutFailed(r.Known).NameOf("a"))
	require.Equal(t, "a@a2", r.Restarted(true).WithoutFailed(r.Known).NameOf("a"), "a restart tries it again")
	r.ForbidsRollback = true
	require.Equal(t, "a@a2", r.WithoutFailed(r.Known).NameOf("a"), "it may have migrated data")
}
