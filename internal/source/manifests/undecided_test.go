package manifests

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/apps"
)

// play runs steps: "down" and "up" for the agent, "undo", and the name of a manifest to apply. The suffix "+" adds a complete release
// of the installed manifest to the history, "-" one that was rolled back, and "?" a superseded one. Without a suffix, the agent never
// sees the manifest.
func (r *releaser) play(steps string) {
	for step := range strings.FieldsSeq(steps) {
		name := strings.TrimRight(step, "+-?")
		switch name {
		case "down":
			r.agentErr = errors.New("the agent does not answer")
		case "up":
			r.agentErr = nil
		default:
			if name == "undo" {
				name, _ = r.undoTarget()
			}
			r.install(name, strings.HasPrefix(step, "undo"))
		}
		results := map[byte]string{'+': complete, '-': apps.ReasonRolledBack, '?': apps.ReasonSuperseded}
		if result := results[step[len(step)-1]]; result != "" {
			r.history.Releases = append(r.history.Releases,
				apps.Release{Number: len(r.history.Releases) + 1, Added: []string{name}, ManifestDigest: name, Result: result})
		}
	}
}

func (r *releaser) install(name string, isUndo bool) {
	in, err := LoadApp("shop", []byte(configMap(name)), "")
	require.NoError(r.t, err)
	plan, err := open(r.t, r.dir).Apply([]*Manifest{in}, ApplyOptions{
		App: "shop", PruneApp: true, Undo: isUndo, Releases: r.releases(),
		IsReleaseFailing: func(Ref, bool) (bool, error) {
			return apps.LatestEdit(r.history.Releases).Result != complete, r.agentErr
		},
	})
	require.NoError(r.t, err)
	require.NoError(r.t, plan.Commit(r.t.Context()))
}

func (r *releaser) undoTarget() (name string, notes []string) {
	m, notes, err := open(r.t, r.dir).UndoTarget("shop", r.releases())
	require.NoError(r.t, err)
	return m.Objects[0].GetName(), notes
}

func (r *releaser) undecided() []string { return open(r.t, r.dir).undecidedPaths(r.history.Origin) }

func TestHistoryDecidesOnReleasesReplacedWithoutAnAnswer(t *testing.T) {
	for _, c := range []struct {
		why, steps, target string
		files              int
	}{
		{"b was complete", "a+ b+ down c- up", "b", 1},
		{"b has failed", "a+ b- down c- up", "a", 1},
		{"b was never released", "a+ down b c- up", "a", 1},
		{"b is still unknown", "a+ b+ down c", "a", 1},
		{"the agent has not seen b finish", "a+ b? down c- up", "a", 1},
		{"the undo keeps the superseded b", "a+ b? down c- up undo+", "c", 1},
		{"later releases drop the superseded b", "a+ b? down c- up undo+ d+ e+", "d", 0},
		{"the second apply does not displace b", "a+ b+ down c d- up", "b", 2},
		{"c has failed between two applies", "a+ b+ down c- d- up", "b", 2},
		{"c was complete between two applies", "a+ b+ down c+ d- up", "c", 2},
		{"the first file outlasts the limit", "a+ b+ down c d e f g h i- up", "b", undecidedMax},
		{"the last file is the newest", "a+ b+ down c d e f g h+ i- up", "h", undecidedMax},
		{"a has not run again", "a+ b+ down a c- up", "b", 2},
		{"a is older than the previous manifest", "a+ b+ c- down a d- up", "b", 2},
		{"b has failed since it was complete", "a+ b+ down c- b- d- up", "a", 3},
		{"b is installed again", "a+ b+ down c b up", "a", 2},
		{"an apply makes b the previous manifest", "a+ b+ down c- up d- down", "b", 0},
		{"an apply drops the failed b", "a+ b- down c- up d-", "a", 0},
		{"an apply prefers the working c", "a+ b+ down c+ up d-", "c", 0},
		{"a second undo reverts the first", "a+ b+ down c- up undo+", "c", 0},
		{"an apply after the undo keeps b", "a+ b+ down c- up undo+ d-", "b", 0},
		{"an undo without an answer does not lose b", "a+ b+ down c- undo+ up", "b", 1},
		{"an undo without an answer has replaced the complete c", "a+ b+ down c+ undo+ up", "c", 1},
		{"two undos without an answer change nothing", "a+ b+ down c undo undo- up", "b", 1},
	} {
		t.Run(c.why, func(t *testing.T) {
			r := newReleaser(t)
			r.play(c.steps)
			target, _ := r.undoTarget()
			require.Equal(t, c.target, target)
			require.Len(t, r.undecided(), c.files)
		})
	}
}

func TestUndoWithoutAnAnswerNamesTheUndecidedManifest(t *testing.T) {
	r := newReleaser(t)
	r.play("a+ b+ down c-")
	_, notes := r.undoTarget()
	require.Len(t, notes, 1)
	require.Contains(t, notes[0], "nodelet apply --name shop -f with "+filepath.Join(r.dir, ".shop.app.yaml.undecided-1"))
	r.play("up")
	m, notes, err := open(t, r.dir).UndoTarget("shop", r.releases())
	require.NoError(t, err)
	require.Empty(t, notes)
	require.Equal(t, 2, open(t, r.dir).ReleaseOf("shop", m, r.releases()))
}

func TestUndoNamesTheSupersededManifestThatItSkips(t *testing.T) {
	r := newReleaser(t)
	r.play("a+ b? down c- up")
	_, notes := r.undoTarget()
	require.Len(t, notes, 1)
	require.Contains(t, notes[0], r.undecided()[0]+". The outcome is still unknown: release 2 is Superseded in the history")
}

func TestCopiedUndecidedManifestNeedsItsOwnRelease(t *testing.T) {
	r, other := newReleaser(t), newReleaser(t)
	r.play("a+ b+ down c-")
	other.play("p+ q+")
	other.dir = t.TempDir()
	require.NoError(t, os.CopyFS(other.dir, os.DirFS(r.dir)))
	target, _ := other.undoTarget()
	require.Equal(t, "a", target, "release 2 of this history is another manifest")
	other.history.Releases = r.history.Releases
	target, _ = other.undoTarget()
	require.Equal(t, "b", target)
}

func TestUndecidedManifestIsPrivateAndDeletedWithItsApplication(t *testing.T) {
	r := newReleaser(t)
	r.play("a+ b+")
	require.NoError(t, os.Chmod(r.history.Origin, 0o644))
	r.play("down c")
	info, err := os.Stat(r.undecided()[0])
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o600), info.Mode())
	plan, err := open(t, r.dir).Delete(Selection{App: "shop"})
	require.NoError(t, err)
	require.NoError(t, plan.Commit(t.Context()))
	left, err := os.ReadDir(r.dir)
	require.NoError(t, err)
	require.Empty(t, left)
}
