package rolloutwatch

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/server"
	"nodelet.dev/nodelet/internal/source/manifests"
	"nodelet.dev/nodelet/internal/test/clitest"
)

// agentStep is one response of a scripted agent, and the log that it serves until the next.
type agentStep struct {
	phase, reason, revision, log   string
	warning                        string
	disconnects, deleted, unproven bool
	serving                        apps.Serving
	pod                            agentapi.RolloutPod
	failure                        *apps.RevisionFailure
	inputs                         []agentapi.RolloutInput
}

func waitWithScriptedAgent(t *testing.T, steps ...agentStep) error {
	t.Helper()
	return waitForApplied(t, manifests.NewRef("Deployment", "", "web"), steps...)
}

func waitForApplied(t *testing.T, applied manifests.Ref, steps ...agentStep) error {
	t.Helper()
	return waitWithOutput(t, io.Discard, applied, steps...)
}

func waitWithOutput(t *testing.T, out io.Writer, applied manifests.Ref, steps ...agentStep) error {
	t.Helper()
	dir := t.TempDir()
	var polls atomic.Int32
	clitest.ServeFakeAgent(t, dir, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/rollouts" {
			fmt.Fprint(w, steps[polls.Load()-1].log)
			return
		}
		switch step := steps[polls.Add(1)-1]; {
		case step.disconnects:
			fmt.Fprint(w, `{"items": [`)
		case step.deleted:
			server.WriteJSON(w, agentapi.RolloutList{ManifestDir: dir})
		default:
			server.WriteJSON(w, agentapi.RolloutList{ManifestDir: dir, Items: []agentapi.Rollout{{
				Kind: "Deployment", Name: "web", Phase: step.phase, Reason: step.reason, Revision: step.revision, Failure: step.failure, Inputs: step.inputs,
				Serving: step.serving, Unproven: step.unproven, DeadlineSeconds: 600, Warning: step.warning,
				Pod: cmp.Or(step.pod, agentapi.RolloutPod{Namespace: "default", Name: "web-0", Status: "Error", Container: "main"}),
			}}})
		}
	})
	w := Waiter{client: client.New(dir), out: out, AppliedDir: dir}
	return w.Wait(t.Context(), []manifests.Ref{applied}, 5*time.Minute)
}

func TestWaitPrintsAWarningOnce(t *testing.T) {
	var out strings.Builder
	const warning = "claim data was not copied"
	require.NoError(t, waitWithOutput(t, &out, manifests.NewRef("Deployment", "", "web"),
		agentStep{phase: apps.RolloutProgressing, warning: warning}, agentStep{phase: apps.RolloutComplete, warning: warning}))
	require.Equal(t, 1, strings.Count(out.String(), "Warning: deployment/web: "+warning))
}

func TestWaitExplainsACrashLoopThatFailsNothing(t *testing.T) {
	crash := func(keepsCrashing bool) agentStep {
		p := agentapi.RolloutPod{Name: "web-0", Status: "Error", Container: "main", LastExit: "exit code 1", KeepsCrashing: keepsCrashing}
		return agentStep{phase: apps.RolloutProgressing, pod: p, log: "no database\n"}
	}
	output := func(steps ...agentStep) string {
		var out strings.Builder
		steps = append(steps, agentStep{phase: apps.RolloutComplete})
		require.NoError(t, waitWithOutput(t, &out, manifests.NewRef("Deployment", "", "web"), steps...))
		return out.String()
	}
	const explanation = "deployment/web keeps crashing."
	got := output(crash(false), crash(true), crash(true))
	require.Equal(t, 1, strings.Count(got, explanation))
	require.Regexp(t, `terminated with exit code 1\nLast log lines of container main:\n  no database\n.* waits for up to 5m, or until`, got)
	require.NotContains(t, output(crash(false)), explanation)

	onTrial := crash(true)
	onTrial.unproven = true
	require.NotContains(t, output(onTrial), explanation, "its verdict has the log")
}

func TestWaitShowsStoredLogOfRolledBackContainer(t *testing.T) {
	err := waitWithScriptedAgent(t,
		agentStep{phase: apps.RolloutProgressing, reason: "Updating"},
		agentStep{disconnects: true},
		agentStep{phase: apps.RolloutProgressing, reason: "Starting", log: "restored\n"},
		agentStep{phase: apps.RolloutFailed, reason: "RolledBack", log: "restored\n", failure: &apps.RevisionFailure{Container: "main", Log: []string{"panic"}}})
	require.EqualError(t, err, "deployment/web failed: RolledBack\nLast log lines of container main:\n  panic")
}

func TestWaitBoundsAndEscapesLog(t *testing.T) {
	log := strings.Repeat(strings.Repeat("x", 5000)+"\n", 100) + "\x1b[2J\rend\n"
	err := waitWithScriptedAgent(t, agentStep{phase: apps.RolloutFailed, log: log})
	require.ErrorContains(t, err, "x...\n  "+`\x1b[2J\rend`)
	require.Less(t, len(err.Error()), excerptLines*excerptLineRunes)
}

func TestWaitFailsIfSuperseded(t *testing.T) {
	first := agentStep{phase: apps.RolloutProgressing, revision: "a"}
	require.ErrorContains(t, waitWithScriptedAgent(t, first, agentStep{phase: apps.RolloutComplete, revision: "b"}), "was changed again")
	require.ErrorContains(t, waitWithScriptedAgent(t, first, agentStep{deleted: true}), "was removed")
}

func TestWaitReportsTheCrashedContainer(t *testing.T) {
	pod := func(status, container, exit string) agentapi.RolloutPod {
		return agentapi.RolloutPod{Namespace: "default", Name: "web-0", Status: status, Container: container, LastExit: exit}
	}
	creating := pod("any text", "", "")
	creating.State = agentapi.PodCreating
	err := waitWithScriptedAgent(t,
		agentStep{phase: apps.RolloutProgressing, pod: pod("Init:0/1", "init", ""), log: "healthy\n"},
		agentStep{phase: apps.RolloutProgressing, pod: pod("Error", "main", "exit code 1")},
		agentStep{phase: apps.RolloutFailed, pod: creating, reason: "Late"})
	require.EqualError(t, err, "deployment/web failed: Late; the agent keeps trying; correct the release, or what it depends on\n"+
		"pod/web-0: Error\nContainer main terminated with exit code 1")
}

func TestWaitFollowsRolloutsOfAppliedConfigMap(t *testing.T) {
	conf := manifests.NewRef("ConfigMap", "", "conf")
	started := agentStep{phase: apps.RolloutProgressing, inputs: []agentapi.RolloutInput{{Kind: "ConfigMap", Namespace: "default", Name: "conf"}}}
	failed := agentStep{phase: apps.RolloutFailed, reason: "RolledBack"}
	require.ErrorContains(t, waitForApplied(t, conf, agentStep{disconnects: true}, started, failed), "deployment/web failed: RolledBack")
	require.NoError(t, waitForApplied(t, conf, started, agentStep{phase: apps.RolloutComplete}))
	require.NoError(t, waitForApplied(t, manifests.NewRef("ConfigMap", "other", "conf"), started, failed))
}

func TestWaitExplainsMissingImageAndContinues(t *testing.T) {
	output := func(serving apps.Serving, notFound bool) string {
		var out strings.Builder
		pod := agentapi.RolloutPod{Name: "web-0", State: agentapi.PodCannotStart, Why: "not found", ImageNotFound: notFound}
		step := agentStep{phase: apps.RolloutProgressing, serving: serving, pod: pod}
		pushed := agentStep{phase: apps.RolloutComplete}
		require.NoError(t, waitWithOutput(t, &out, manifests.NewRef("Deployment", "", "web"), step, step, pushed))
		return out.String()
	}
	got := output(apps.Serving{Previous: true, Ready: 1}, true)
	require.Regexp(t, `at the last attempt. The previous version is serving.\n.*for up to \d+[ms], or until the progress deadline`, got)
	require.Equal(t, 1, strings.Count(got, "Ctrl-C"))
	require.Contains(t, output(apps.Serving{Down: true}, true), "at the last attempt.\n")
	require.Contains(t, output(apps.Serving{Ready: 1}, true), "attempt. The application is serving.\n")
	require.NotContains(t, output(apps.Serving{Ready: 1}, false), "registry")
}
