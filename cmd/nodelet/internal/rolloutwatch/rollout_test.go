package rolloutwatch

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
)

func TestWaitPrintsEachLastingCauseOnce(t *testing.T) {
	start := time.Now()
	r := &watchedRollout{statusSince: start}
	r.state.Pod = agentapi.RolloutPod{Namespace: "default", Name: "web-0", Status: "NotReady", Why: "readiness probe is not passing"}
	require.Empty(t, r.newCause(start.Add(time.Second)), "it may pass by itself")
	require.Equal(t, "pod/web-0: NotReady: readiness probe is not passing\n", r.newCause(start.Add(causeDelay)))
	require.Empty(t, r.newCause(start.Add(time.Hour)))

	r = &watchedRollout{statusSince: start}
	r.state.Pod = agentapi.RolloutPod{
		Namespace: "default", Name: "web-0", State: agentapi.PodCannotStart, Status: "ImagePullBackOff", Why: "not found",
	}
	require.Equal(t, "pod/web-0: ImagePullBackOff: not found\n", r.newCause(start))
	r.state.Pod.Expiry.At = start.Add(time.Minute)
	require.Empty(t, r.newCause(start.Add(time.Hour)))
}

func TestProgressOfSidecarSetNamesThePodAndNotItsReadiness(t *testing.T) {
	for _, podStatus := range []string{"Running", "NotReady", "ContainerCreating"} {
		require.Equal(t, "Updating: 0 of 2 pods updated and ready (pod web-0)", ProgressLine(agentapi.Rollout{
			Kind: kruise.Kind, Reason: apps.ReasonUpdating, Message: "0 of 2 pods updated and ready",
			Pod: agentapi.RolloutPod{Name: "web-0", Status: podStatus},
		}))
	}
}

func TestFailureHasALogBeforeTheAgentHasStoredIt(t *testing.T) {
	r := watchedRollout{latest: diagnostics{container: "main", log: []string{"broken"}}}
	r.observe(t.Context(), nil, agentapi.Rollout{Kind: "Deployment", Name: "web", Failure: &apps.RevisionFailure{Container: "main"}})
	require.Contains(t, r.describe(), "Last log lines of container main:\n  broken")
}

func TestSetWithoutPodsIsNotCalledRolledOut(t *testing.T) {
	state := agentapi.Rollout{Phase: apps.RolloutComplete, Reason: apps.ReasonNoPods, Message: "it reaches no running pod"}
	require.Equal(t, "is in force, but it reaches no running pod", ProgressLine(state))
}
