package manifests

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// releaser applies the application shop, and keeps its history as an agent would. The digest of a manifest is the name of its object.
type releaser struct {
	t        *testing.T
	dir      string
	history  apps.History
	agentErr error
}

func newReleaser(t *testing.T) *releaser {
	t.Helper()
	dir := t.TempDir()
	return &releaser{t: t, dir: dir, history: apps.History{Name: "shop", Origin: filepath.Join(dir, "shop.app.yaml")}}
}

func (r *releaser) releases() *Releases {
	return &Releases{
		HistoryOf: func(string) (*apps.History, error) { return &r.history, r.agentErr },
		Digest:    func(all []objects.Object) string { return all[0].GetName() },
	}
}

func (r *releaser) apply(outcomes ...string) (last *Plan) {
	for _, outcome := range outcomes {
		number := len(r.history.Releases) + 1
		name := fmt.Sprint("v", number)
		in, err := LoadApp("shop", []byte(configMap(name)), "")
		require.NoError(r.t, err)
		last, err = open(r.t, r.dir).Apply([]*Manifest{in}, ApplyOptions{App: "shop", PruneApp: true, Releases: r.releases()})
		require.NoError(r.t, err)
		require.NoError(r.t, last.Commit(r.t.Context()))
		r.history.Releases = append(r.history.Releases,
			apps.Release{Number: number, Added: []string{name}, ManifestDigest: name, Result: outcome})
	}
	return last
}

func (r *releaser) requireKept(want ...int) {
	r.t.Helper()
	numbers, err := Restorable(&r.history)
	require.NoError(r.t, err)
	require.Equal(r.t, want, numbers)
	files, err := filepath.Glob(releasePrefix(r.history.Origin) + "*")
	require.NoError(r.t, err)
	require.Len(r.t, files, len(want))
}

func (r *releaser) load(number int) error {
	_, _, err := open(r.t, r.dir).Release("shop", number, r.releases())
	return err
}

const complete = apps.RolloutComplete

func TestFiveLatestCompleteReleasesAreKept(t *testing.T) {
	r := newReleaser(t)
	r.apply(complete, complete, apps.ReasonRolledBack, complete, apps.RolloutProgressing, complete, complete, complete, complete)
	r.requireKept(2, 4, 6, 7, 8)
	for number, isCurrent := range map[int]bool{2: false, 9: true} {
		m, current, err := open(t, r.dir).Release("shop", number, r.releases())
		require.NoError(t, err)
		require.Equal(t, isCurrent, current)
		require.Equal(t, configMap(fmt.Sprint("v", number)), string(m.Data))
	}
	require.ErrorContains(t, r.load(1), "its manifest is not kept; --to-revision can restore 2, 4, 6, 7, 8")
	require.ErrorContains(t, r.load(3), "its outcome is RolledBack")
	require.ErrorContains(t, r.load(10), "unable to find release 10")
}

func TestApplyWithoutAgentLeavesKeptReleases(t *testing.T) {
	r := newReleaser(t)
	r.apply(complete, complete)
	r.agentErr = errors.New("the agent is not running")
	r.apply(complete)
	r.requireKept(1)
	require.ErrorIs(t, r.load(1), r.agentErr)
}

func TestFileThatWasNotReleasedIsNotKept(t *testing.T) {
	r := newReleaser(t)
	r.apply(complete)
	require.NoError(t, os.WriteFile(r.history.Origin, []byte(configMap("rejected")), 0o600))
	plan := r.apply(complete)
	r.requireKept()
	require.Len(t, plan.Notes, 1)
	require.Contains(t, plan.Notes[0], "cannot return to release 1")
}

func TestCopyFromAnotherHistoryIsNotRestored(t *testing.T) {
	r := newReleaser(t)
	r.apply(complete, complete)
	r.history.Releases[0].ManifestDigest = "other"
	require.ErrorContains(t, r.load(1), "is not the manifest of release 1")
}

func TestManifestIsKeptUnderItsEditAndNotUnderABuild(t *testing.T) {
	r := newReleaser(t)
	r.apply(complete)
	r.history.Releases = append(r.history.Releases, apps.Release{Number: 2, Result: complete})
	r.apply(complete)
	r.requireKept(1)
}

func TestUndoRunsNoHookOfAReleaseOlderThanTheData(t *testing.T) {
	// A history has the manifest of each release, or none for a build, with + if its hooks ran and - if they were skipped.
	for _, test := range []struct {
		history       string
		target, later int
	}{
		{"a b+ c+", 2, 0},
		{"a b+ c+ a-", 2, 3},
		{"a b+ c+ a-", 3, 0},
		{"a b+ c+ a- c+", 2, 5},
		{"a b+ c+ a- c+", 1, 0},
		{"a b+ c+ b- a-", 4, 3},
		{"a b+ c+ b-", 3, 0},
		{"a b+ c+ a- b+ c+", 5, 0},
		{"a b+ c+ a- b+", 3, 0},
		{"a b+ + a-", 2, 0},
		{"a b+ c+ + a-", 2, 4},
		{"a b c a-", 2, 0},
		{"a b+ c+ a-", 0, 0},
	} {
		r := newReleaser(t)
		for i, text := range strings.Fields(test.history) {
			release := apps.Release{Number: i + 1, ManifestDigest: strings.TrimRight(text, "+-"), RanHooks: strings.HasSuffix(text, "+")}
			if strings.HasSuffix(text, "-") {
				release.SkippedHooks = []string{"job/migrate"}
			}
			r.history.Releases = append(r.history.Releases, release)
		}
		err := open(t, r.dir).CheckUndoHooks("shop", test.target, r.releases())
		if test.later == 0 {
			require.NoError(t, err, test)
		} else {
			require.ErrorContains(t, err, fmt.Sprintf("those of release %d have migrated", test.later), test)
		}
		r.agentErr = errors.New("the agent is not running")
		require.NoError(t, open(t, r.dir).CheckUndoHooks("shop", test.target, r.releases()))
	}
}
