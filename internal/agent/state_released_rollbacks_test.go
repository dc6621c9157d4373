package agent

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/unshare"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// storedHistory has the fields of v0.1.0-1's history that decide its state.
type storedHistory struct {
	Good      []struct{ Template string }
	Held      []string
	Failure   *struct{ Waiting bool }
	Probation *struct{ Since json.RawMessage }
}

// storedHistories returns the histories of all workloads and SidecarSets in a state file, as they are stored.
func storedHistories(t *testing.T, db *store.Store) map[string]json.RawMessage {
	t.Helper()
	out := map[string]json.RawMessage{}
	for _, kind := range []string{"WorkloadState", "SidecarSetRevision"} {
		entries, err := db.LoadEntries(kind)
		require.NoError(t, err)
		for key, raw := range entries {
			var entry struct {
				Rollout struct{ History json.RawMessage }
				Groups  map[string]json.RawMessage
			}
			require.NoError(t, json.Unmarshal(raw, &entry))
			if entry.Rollout.History != nil {
				out[key] = entry.Rollout.History
			}
			for group, history := range entry.Groups {
				out[key+" "+group] = history
			}
		}
	}
	return out
}

func TestReleasedHistoriesGetTheirStates(t *testing.T) {
	seen := map[revision.State]bool{}
	for file := range situationsOf("v0.1.0-1") {
		db, _, _ := openReleaseFixture(t, "v0.1.0-1", file)
		for name, raw := range storedHistories(t, db) {
			var before storedHistory
			var after revision.History
			require.NoError(t, json.Unmarshal(raw, &before))
			require.NoError(t, json.Unmarshal(raw, &after))
			require.Len(t, after.Proven(), len(before.Good), name)
			switch seen[after.State] = true; {
			case before.Failure != nil && len(before.Held) > 0:
				assert.Equal(t, revision.NoRollback, after.State, name)
			case before.Failure != nil && before.Failure.Waiting:
				assert.Equal(t, revision.Postponed, after.State, name)
			case before.Failure != nil:
				assert.Equal(t, revision.Restored, after.State, name)
				assert.Contains(t, after.Report(revision.Manifest{}).Message, "no retry is left", name)
			case after.Candidate != nil:
				assert.Equal(t, revision.Trial, after.State, name)
				assert.NotNil(t, before.Probation.Since, name)
			default:
				assert.Equal(t, revision.Settled, after.State, name)
			}
		}
	}
	require.Len(t, seen, 5, "all states except Retry")
}

// The files have no containers, so the agent starts as after a reboot. Each pod must keep its images for longer than a retry
// would take, unless the release had left it in the middle of a change.
func TestReleasedPodsKeepTheirRevisions(t *testing.T) {
	needs.Long(t)
	unshare.Require(t)
	for file, changing := range map[string][]string{
		"v0.1.0-1/good":      {"probation-unready-0"},
		"v0.1.0-1/failed":    {"rolling-back-0", "retrying-0"},
		"v0.1.0-1/held":      nil,
		"v0.1.0-1/sidecars":  {"trial-0"},
		"v0.1.0-2/revisions": {"retry-due-0", "unready-0"},
		"v0.1.0-2/hooks":     nil,
		"v0.1.0-2/workloads": nil,
	} {
		t.Run(file, func(t *testing.T) {
			release, name, _ := strings.Cut(file, "/")
			_, path, _ := openReleaseFixture(t, release, name)
			content, err := os.ReadFile(path)
			require.NoError(t, err)
			crash := func(context.Context, *fakecri.Process) int { return 1 }
			programs := map[string]fakecri.Program{"app:bad": crash, "side:bad": crash, "app:migrates": crash}
			withAgent(t, fakecri.Options{Programs: programs}, fileSource, func(s *testAgent) {
				s.stop()
				require.NoError(s, os.WriteFile(filepath.Join(s.cfg.RootDirectory, "state.db"), content, 0o600))
				s.start()
				before := s.declaredImages()
				require.NotEmpty(s, before)
				for range 24 {
					s.advance(30 * time.Second)
					for name, images := range s.declaredImages() {
						if !slices.Contains(changing, name) {
							require.Equal(s, before[name], images, name)
						}
					}
				}
				require.NotEmpty(s, s.a.Status(s.Context()).Workloads, "the stored workloads are reconciled")
				s.removeAllPods()
			})
		})
	}
}
