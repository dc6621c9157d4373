package problems

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/revision"
)

func TestUnknownChangeBlamesNoSecret(t *testing.T) {
	failure := &apps.RevisionFailure{Cause: "exited", Changed: []apps.Change{{What: apps.UnknownChange}}}
	failed := newInventory(&State{}).describeRevision(failedRevision{failure: failure, releaseState: &revision.ReleaseState{State: revision.Retry}})
	require.Regexp(t, "^its release has failed: a pod exited", failed.verdict(failed.lastAdvice).Line())
}

func TestCauseThatAnEarlierVersionStoredIsShownButNotSent(t *testing.T) {
	const cause = "exited 3 times, last with code 128 (StartError: hunter2)"
	const stored = `{"state": "Restored", "failure": {"pod": "web-0", "cause": "` + cause + `", "changes": ["ConfigMap env"]}}`
	var releaseState revision.ReleaseState
	require.NoError(t, json.Unmarshal([]byte(stored), &releaseState))
	failed := newInventory(&State{}).describeRevision(failedRevision{
		object: apps.ParseKey("deployment/web"), failure: releaseState.Published(), releaseState: &releaseState,
	})
	next := releaseState.Outlook(revision.Manifest{}).String()
	var f findings
	f.addFailedRelease(failed)
	require.Equal(t, "its release (ConfigMap env) has failed: pod web-0 did not work; "+next, f[0].Cause)
	require.Equal(t, "its release (ConfigMap env) has failed: pod web-0 "+cause+"; "+next, failed.verdict(failed.lastAdvice).Line())
}
