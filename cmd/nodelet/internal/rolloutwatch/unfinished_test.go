package rolloutwatch

import (
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source/manifests"
	"nodelet.dev/nodelet/internal/test/clitest"
)

func TestEveryUnsuccessfulEndHasABlock(t *testing.T) {
	t.Setenv("NO_COLOR", "1")
	previous := apps.Serving{Effect: "the previous version is serving (2 of 2 pods are ready)", Previous: true, Ready: 2, Desired: 2}
	for name, tt := range map[string]struct {
		edit        func(*agentapi.Rollout)
		block, line string
	}{
		"timeout": {
			func(*agentapi.Rollout) {}, `nodelet: timed out after 1s; the rollout continues
deployment/web is not finished: Updating
  serving  the previous version, 2 of 2 pods
  waiting  release 2: 0 of 2 pods updated; waiting for web-surge
  next     nodelet rollout status deployment/web waits again
`, "waiting for web-surge; the previous version is serving (2 of 2 pods are ready); nodelet rollout status deployment/web waits again\n",
		},
		"deadline without a Secret": {
			func(r *agentapi.Rollout) {
				r.Phase, r.Reason, r.Awaited = apps.RolloutFailed, apps.ReasonProgressDeadlineExceeded, pod.Awaited{Kind: "Secret", Name: "shop/db"}
				r.Pod = agentapi.RolloutPod{Name: "web-surge", Status: "Pending", Why: "no such Secret"}
			}, `nodelet: deployment/web failed: ProgressDeadlineExceeded
  serving  the previous version, 2 of 2 pods
  failed   release 2: 0 of 2 pods updated; pod web-surge: Pending: no such Secret
  next     the agent keeps trying; provide Secret shop/db, or correct the release
`, "provide Secret shop/db, or correct the release\npod/web-surge: Pending: no such Secret\n",
		},
		"rejected": {
			func(r *agentapi.Rollout) {
				r.Phase, r.Reason, r.Message, r.IsRejected, r.Release = apps.RolloutFailed, "Invalid", "it has no image", true, 0
			}, `nodelet: deployment/web failed: Invalid
  serving  the previous version, 2 of 2 pods
  failed   the release: it has no image
  next     the manifest is not in force; correct it and apply again
`, "failed: Invalid: it has no image; the previous version is serving",
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := waitingFor("web-surge", apps.Progress{Total: 2, IsUpdate: true})
			r.Release, r.Serving = 2, previous
			tt.edit(&r)
			s := waitScript{polls: [][]agentapi.Rollout{{r}}, timeout: time.Second}
			require.Contains(t, s.onTerminal(t), tt.block)
			require.Contains(t, s.inPipe(t), tt.line)
		})
	}
}

func TestReplacedOrRemovedReleaseHasABlock(t *testing.T) {
	t.Setenv("NO_COLOR", "1")
	first, later := waitingFor("web-surge", apps.Progress{Total: 2, IsUpdate: true}), rolledOut("web")
	first.Revision, first.Release, later.Revision = "a", 2, "b"

	superseded := waitScript{polls: [][]agentapi.Rollout{{first}, {later}}, isApply: true}
	require.Contains(t, superseded.onTerminal(t), `nodelet: deployment/web failed: Superseded
  serving  the later release has rolled out
  failed   release 2: it was changed again while waiting for its rollout
  next     nodelet rollout status deployment/web waits for the later release
`)
	require.Contains(t, superseded.inPipe(t), "its rollout; the later release has rolled out; nodelet rollout status deployment/web waits")

	removed := waitScript{polls: [][]agentapi.Rollout{{first}, {}}}
	require.Contains(t, removed.onTerminal(t), `nodelet: deployment/web failed: NotFound
  serving  nothing: its pods are being deleted
  failed   release 2: it was removed while waiting for its rollout
  next     apply it again if that was a mistake
`)
}

func TestTimeoutNamesNoPodThatHasBecomeReady(t *testing.T) {
	creating := waitingFor("web-1", apps.Progress{Done: 1, Total: 2})
	creating.Pod = agentapi.RolloutPod{Name: "web-1", Status: "ContainerCreating", State: agentapi.PodCreating}
	steadying := waitingFor("", apps.Progress{Done: 2, Total: 2})
	s := waitScript{polls: [][]agentapi.Rollout{{creating}, {steadying}}, timeout: 2 * time.Second}
	require.NotContains(t, s.inPipe(t), "ContainerCreating")
}

func TestNoteSaysWhatWasNotRestarted(t *testing.T) {
	appliedAt := time.Now()
	refOf := func(name string) manifests.Ref { return manifests.NewRef("Deployment", "", name) }
	latest := map[manifests.Ref]agentapi.Rollout{}
	for name, lastStart := range map[string]time.Time{
		"old": appliedAt.Add(-time.Millisecond), "older": appliedAt.Add(-time.Hour), "new": appliedAt.Add(time.Millisecond), "idle": {},
	} {
		r := rolledOut(name)
		r.LastStart, r.OldestPodStart = lastStart, lastStart
		latest[refOf(name)] = r
	}
	scaled := latest[refOf("new")]
	scaled.OldestPodStart = appliedAt.Add(-time.Hour)
	latest[refOf("scaled")] = scaled
	wait := func(out io.Writer, applied ...string) *Waiter {
		w := &Waiter{out: out, AppliedAt: appliedAt, latest: latest}
		for i, name := range applied {
			w.watch(refOf(name))
			require.NoError(t, w.update(t.Context(), w.rollouts[i], latest[refOf(name)]))
		}
		return w
	}
	notes := wait(io.Discard, "old", "idle").NotRestartedNotes([]manifests.Ref{refOf("old")})
	require.Len(t, notes, 1)
	require.Regexp(t, "^nothing was restarted in deployment/old; .* nodelet restart deployment/old; .* nodelet images pull", notes[0])
	require.Empty(t, wait(io.Discard, "scaled").NotRestartedNotes(nil))
	reverted := wait(io.Discard, "old")
	reverted.NewTemplates = map[manifests.Ref]bool{refOf("old"): true}
	require.Empty(t, reverted.NotRestartedNotes(nil))
	reverted.NewTemplates, reverted.RestartedByValues = nil, reverted.NewTemplates
	require.Empty(t, reverted.NotRestartedNotes([]manifests.Ref{refOf("old")}))
	require.Len(t, wait(io.Discard, "scaled").NotRestartedNotes([]manifests.Ref{refOf("scaled")}), 1)
	require.Contains(t, wait(io.Discard, "old", "older").NotRestartedNotes(nil)[0], "in deployment/old, deployment/older;")
	require.Empty(t, wait(io.Discard, "old", "new").NotRestartedNotes([]manifests.Ref{refOf("new")}))
	require.Contains(t, wait(io.Discard, "new").NotRestartedNotes([]manifests.Ref{refOf("older")})[0], "in deployment/older;")

	require.Equal(t, "deployment/new successfully rolled out\n", clitest.OnTerminal(t, 100, func(out io.Writer) error {
		wait(out, "old", "new")
		return nil
	}))
}
