package agent

import (
	"context"
	"encoding/json"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/util/sets"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/apis/objects"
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
			var after revision.ReleaseState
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
			_, state, _ := openReleaseFixture(t, release, name)
			content, err := os.ReadFile(state)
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

// releaseProgress is the state of a release, and the stage of its copy.
type releaseProgress struct {
	state revision.State
	stage revision.CopyStage
}

// storedProgress decodes the histories in a state file with today's types. The keys are those of storedHistories.
func storedProgress(t *testing.T, db *store.Store) map[string]releaseProgress {
	t.Helper()
	out := map[string]releaseProgress{}
	for name, raw := range storedHistories(t, db) {
		var history revision.ReleaseState
		require.NoError(t, json.Unmarshal(raw, &history))
		out[name] = releaseProgress{history.State, history.Copy.Stage}
	}
	return out
}

func TestReleasedStateHasEveryStateAndStage(t *testing.T) {
	for _, release := range []string{"v0.5.0", "v0.6.0"} {
		states, stages := sets.New[revision.State](), sets.New[revision.CopyStage]()
		for file := range situationsOf(release) {
			db, _, _ := openReleaseFixture(t, release, file)
			for _, progress := range storedProgress(t, db) {
				states.Insert(progress.state)
				stages.Insert(progress.stage)
			}
		}
		require.ElementsMatch(t, []revision.State{
			revision.Settled, revision.Trial, revision.NoRollback, revision.Restored, revision.Retry, revision.Postponed,
		}, sets.List(states), release)
		require.ElementsMatch(t, []revision.CopyStage{
			"", revision.Copying, revision.Restorable, revision.Restoring, revision.DataRestored, revision.Abandoned, revision.CopyFailed,
			revision.RestoreFailed,
		}, sets.List(stages), release)
	}
}

// The upgraded agent continues each release where it was, and adopts each running container. TestUpgradeKeepsReleasedContainers
// covers the next quarter of an hour.
func TestUpgradeKeepsStatesAndStages(t *testing.T) {
	needs.Long(t)
	// The upgraded agent repeats the interrupted tasks at once, and then starts the pods that waited for them.
	resumed := map[string]releaseProgress{
		"shop/deployment/copying":   {revision.Trial, revision.Abandoned}, // the new pod is ready
		"shop/deployment/restoring": {revision.Restored, revision.DataRestored},
	}
	changed := map[string][]string{
		"claims":       {"copying-0", "restoring-0"},
		"applications": {"argo-post-delete-0"}, // a delete hook that 0.5.0 has started is stopped
	}
	for file := range situationsOf("v0.5.0") {
		t.Run(file, func(t *testing.T) {
			db, _, _ := openReleaseFixture(t, "v0.5.0", file)
			want := storedProgress(t, db)
			for name := range want {
				if progress, found := resumed[name]; found {
					want[name] = progress
				}
			}
			withUpgradedMachine(t, "v0.5.0", file, func(s *testAgent, _ objects.Set) {
				s.advance(3 * time.Second)
				require.Equal(s, want, storedProgress(t, s.a.store))
				for _, w := range s.a.Status(s.Context()).Workloads {
					if progress, found := want[path.Join(w.Namespace, strings.ToLower(w.Kind), w.Name)]; found {
						require.Equal(s, progress.state.String(), w.Status.Rollback.State, w.Name)
					} else {
						require.Contains(s, []string{"Job", "CronJob"}, w.Kind, "%s has no stored history", w.Name)
					}
				}
				require.ElementsMatch(s, changed[file], s.changedPods())
				requireAdoptedContainers(s)
			})
		})
	}
}

// requireAdoptedContainers checks that the agent reports exactly the running containers of the runtime as running. A container that
// the agent has lost keeps running too, so the calls to the runtime do not show that.
func requireAdoptedContainers(s *testAgent) {
	s.Helper()
	var running, reported []string
	for _, c := range s.cri.Snapshot().Containers {
		if c.State == runtimeapi.ContainerState_CONTAINER_RUNNING {
			running = append(running, c.ID)
		}
	}
	for _, p := range s.a.Pods(s.Context()).Items {
		for _, c := range p.Status.ContainerStatuses {
			if c.State.Running != nil {
				reported = append(reported, path.Base(c.ContainerID))
			}
		}
	}
	require.ElementsMatch(s, running, reported)
}
