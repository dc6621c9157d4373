package rolloutwatch

import (
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/server"
	"nodelet.dev/nodelet/internal/source/manifests"
	"nodelet.dev/nodelet/internal/test/clitest"
)

// waitScript is a wait for the rollouts of the first poll. The agent repeats its last answer.
type waitScript struct {
	polls   [][]agentapi.Rollout
	timeout time.Duration
	once    bool
	isApply bool
}

// run prints the progress and the error of the wait.
func (s waitScript) run(t *testing.T, out io.Writer) (err error) {
	t.Helper()
	dir := t.TempDir()
	var count atomic.Int32
	clitest.ServeFakeAgent(t, dir, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/rollouts" {
			server.WriteJSON(w, agentapi.RolloutList{ManifestDir: dir, Items: s.polls[min(int(count.Add(1)), len(s.polls))-1]})
		}
	})
	var refs []manifests.Ref
	for _, r := range s.polls[0] {
		refs = append(refs, manifests.NewRef(r.Kind, r.Namespace, r.Name))
	}
	w := Waiter{client: client.New(dir), out: out, errOut: out, Once: s.once}
	if s.isApply {
		w.AppliedDir = dir
	}
	if err = w.Wait(t.Context(), refs, s.timeout); err != nil {
		cli.PrintError(out, err)
	}
	return err
}

func (s waitScript) onTerminal(t *testing.T) string {
	t.Helper()
	return clitest.OnTerminal(t, 100, func(w io.Writer) error {
		_ = s.run(t, w) // the error is on the screen
		return nil
	})
}

func (s waitScript) inPipe(t *testing.T) string {
	t.Helper()
	var out strings.Builder
	_ = s.run(t, &out)
	return out.String()
}

func rolledOut(name string) agentapi.Rollout {
	return agentapi.Rollout{Kind: "Deployment", Name: name, Phase: apps.RolloutComplete, Reason: apps.ReasonAvailable}
}

func waitingFor(podName string, p apps.Progress) agentapi.Rollout {
	return agentapi.Rollout{
		Kind: "Deployment", Name: "web", Phase: apps.RolloutProgressing, Reason: apps.ReasonUpdating, Progress: p,
		Message: p.String() + "; waiting for " + podName,
	}
}

func rolledBack(isGoingBack bool) agentapi.Rollout {
	v := &apps.Verdict{
		Release: 2, Changes: []apps.Change{{What: apps.ChangedImage, Name: "notes:2"}}, Cause: "pod web-0 exited", ShortCause: "exited",
		Serving: apps.Serving{Effect: "the previous version is serving", Previous: true, Images: []string{"notes:1"}, Ready: 1, Desired: 1},
		Outlook: apps.Outlook{RolledBack: true, GoingBack: isGoingBack}, Remedies: []string{"correct the release"},
	}
	if isGoingBack {
		v.Serving = apps.Serving{Effect: "the application is down", Down: true}
	}
	return agentapi.Rollout{
		Kind: "Deployment", Name: "web", Phase: apps.RolloutFailed, Reason: apps.ReasonRolledBack, Message: v.Line(), Verdict: v,
		Failure: &apps.RevisionFailure{Container: "web", Log: []string{"\x1b[2Jpanic"}},
	}
}

func TestTerminalShowsOnlyWhatChanges(t *testing.T) {
	updated := func(done int) apps.Progress { return apps.Progress{Done: done, Total: 2, IsUpdate: true} }
	var s waitScript
	for _, web := range []agentapi.Rollout{
		waitingFor("web-surge", updated(0)), waitingFor("web-1", updated(0)), waitingFor("web-0", updated(2)),
		waitingFor("web-0", apps.Progress{Done: 1, Total: 2}), rolledOut("web"),
	} {
		s.polls = append(s.polls, []agentapi.Rollout{rolledOut("db"), web})
	}
	require.Equal(t, `deployment/web: 0 of 2 pods updated
deployment/web: 2 of 2 pods updated
deployment/web successfully rolled out
`, s.onTerminal(t))
	require.Equal(t, `deployment/db successfully rolled out
deployment/web Updating: 0 of 2 pods updated; waiting for web-surge
deployment/web Updating: 0 of 2 pods updated; waiting for web-1
deployment/web Updating: 2 of 2 pods updated; waiting for web-0
deployment/web Updating: 1 of 2 pods available; waiting for web-0
deployment/web successfully rolled out
`, s.inPipe(t))

	s.polls = s.polls[len(s.polls)-1:]
	require.Equal(t, "deployment/db successfully rolled out\ndeployment/web successfully rolled out\n", s.onTerminal(t))
}

func TestTerminalShowsALastingObstacleOnce(t *testing.T) {
	var progress terminalProgress
	start, state := time.Now(), waitingFor("web-0", apps.Progress{Total: 1, Obstacle: "waiting for web-0 to listen"})
	require.Equal(t, ": 0 of 1 pods available", progress.next(state, start))
	require.Empty(t, progress.next(state, start.Add(time.Second)))
	require.Equal(t, ": waiting for web-0 to listen", progress.next(state, start.Add(causeDelay)))
	require.Empty(t, progress.next(state, start.Add(time.Hour)))
}

func TestVerdictWaitsForTheRollback(t *testing.T) {
	const announcement = "deployment/web: release 2 (notes:2) has failed; going back to the previous version\n"
	goingBack := []agentapi.Rollout{rolledBack(true)}
	for name, tt := range map[string]struct {
		waitScript
		want string
	}{
		"it serves":  {waitScript{polls: [][]agentapi.Rollout{goingBack, goingBack, {rolledBack(false)}}}, "the previous version is serving"},
		"timeout":    {waitScript{polls: [][]agentapi.Rollout{goingBack}, timeout: 3 * time.Second}, "the application is down"},
		"corrected":  {waitScript{polls: [][]agentapi.Rollout{goingBack, {rolledOut("web")}}}, "the application is down"},
		"deleted":    {waitScript{polls: [][]agentapi.Rollout{goingBack, {}}}, "the application is down"},
		"not waited": {waitScript{polls: [][]agentapi.Rollout{goingBack, {rolledBack(false)}}, once: true}, "the application is down"},
	} {
		t.Run(name, func(t *testing.T) {
			var out strings.Builder
			err := tt.run(t, &out)
			require.Equal(t, cli.ExitFailure, cli.ExitCode(err))
			require.ErrorContains(t, err, "deployment/web failed: RolledBack: "+tt.want+"; release 2 (image notes:2) has failed")
			require.Equal(t, !tt.once, strings.HasPrefix(out.String(), announcement))
			require.Equal(t, 1, strings.Count(out.String(), "panic"))
		})
	}
}

// The workload that fails first may only be the victim of another workload that is still crashing.
func TestVerdictNamesOtherCrashes(t *testing.T) {
	api := waitingFor("api-0", apps.Progress{Total: 1})
	api.Name = "api"
	starting := []agentapi.Rollout{rolledBack(false), api}
	require.NotContains(t, waitScript{polls: [][]agentapi.Rollout{starting}}.inPipe(t), "is not finished")

	api.Pod = agentapi.RolloutPod{Name: "api-0", Container: "api", Status: "CrashLoopBackOff", LastExit: "exit code 1"}
	crashing := waitScript{polls: [][]agentapi.Rollout{{rolledBack(false), api}}}
	for _, screen := range []string{crashing.inPipe(t), crashing.onTerminal(t)} {
		require.Regexp(t, `(?s)deployment/web failed.*deployment/api is not finished.*exit code 1`, screen)
	}
}

func TestVerdictWaitsForASecondRollback(t *testing.T) {
	named := func(r agentapi.Rollout) agentapi.Rollout {
		r.Name, r.Message = "api", strings.ReplaceAll(r.Message, "web-0", "api-0") // an equal message would become "see above"
		return r
	}
	screen := waitScript{polls: [][]agentapi.Rollout{
		{rolledBack(true), named(waitingFor("api-0", apps.Progress{Total: 1}))},
		{rolledBack(false), named(rolledBack(true))},
		{rolledBack(false), named(rolledBack(false))},
	}}.inPipe(t)
	require.Equal(t, 2, strings.Count(screen, "going back to the previous version"))
	require.Equal(t, 2, strings.Count(screen, "failed: RolledBack: the previous version is serving"))
}

func TestOnlyTheVerdictHasColor(t *testing.T) {
	const block = `
  serving  notes:1, 1 of 1 pods; rolled back
  failed   release 2, notes:2: exited
  log      \x1b[2Jpanic
  next     correct the release
`
	s := waitScript{polls: [][]agentapi.Rollout{{rolledBack(false)}}}
	t.Setenv("TERM", "xterm")
	t.Setenv("NO_COLOR", "")
	require.Equal(t, "nodelet: \x1b[31mdeployment/web failed: RolledBack\x1b[0m"+block, s.onTerminal(t))
	require.NotContains(t, s.inPipe(t), "\x1b")
	t.Setenv("NO_COLOR", "1")
	require.Equal(t, "nodelet: deployment/web failed: RolledBack"+block, s.onTerminal(t))
}
