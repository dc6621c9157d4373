package revision_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/pod"
)

// rolledBack is the outcome of a release that has gone back to v1.
const rolledBack = "RolledBack v1"

func TestRestartFromOtherInputsIsTrial(t *testing.T) {
	for change, tried := range map[string]pod.Inputs{"the build of image app:v1": inputs("rebuilt", "1"), "ConfigMap conf": inputs("v1", "2")} {
		t.Run(change, func(t *testing.T) {
			n := settledNode(t)
			n.Desired.Values = inputs("", tried.ValuesHash)
			n.judge()
			require.Zero(t, n.directives(n.a), "the next start tries what is new")
			n.start(n.a, "v1", tried)
			require.Equal(t, pod.Directives{Unproven: true}, n.directives(n.a))
			n.crash(3)
			require.Equal(t, []string{change}, n.state.Published().Changes)
			for _, p := range []*revision.Pod{n.a, n.b} {
				require.Equal(t, inputs("v1", "1"), n.directives(p).Containers["main"])
				require.EqualValues(t, "conf@1", n.directives(p).Mounted)
			}
			require.Equal(t, []string{n.a.Containers[0].ID}, n.directives(n.a).Outdated, "only the failed container restarts")
		})
	}
}

func TestPinsDuringRelease(t *testing.T) {
	n := settledNode(t)
	n.Desired = revision.Desired{Template: "v2", Values: inputs("", "2")}
	n.start(n.a, "v2", inputs("v2", "2"))
	require.Equal(t, pod.Directives{Unproven: true}, n.directives(n.a))
	old := pod.Directives{Containers: map[string]pod.Inputs{"main": inputs("v1", "1")}, Mounted: "conf@1"}
	require.Equal(t, old, n.directives(n.b))
	n.serve(n.a)
	require.Zero(t, n.directives(n.a))
	require.Equal(t, old, n.directives(n.b), "the old template keeps its values")
	n.start(n.b, "v2", inputs("v2", "2"))
	n.serve(n.b)
	n.wait(10 * time.Minute)
	require.True(t, n.state.FollowsManifests())
}

func TestSecretsAreNeverPinned(t *testing.T) {
	n := firstInstall(t)
	n.a.Containers[0].SecretsHash = "k-old"
	n.serve(n.a)
	n.release("v2")
	n.crash(3)
	require.Equal(t, inputs("v1", "1"), n.directives(n.b).Containers["main"])
}

func TestEditOfUnreadKeyDoesNotRetry(t *testing.T) {
	n := settledNode(t)
	n.release("v2")
	n.crash(3)
	n.Desired.Values.ConfigMaps = "conf@2"
	n.judge()
	require.Equal(t, rolledBack, n.outcome())
}

func TestReleaseRunsAgainWhileTheGoodRevisionIsBlocked(t *testing.T) {
	n := settledNode(t)
	n.b.ReadySince = pod.Timestamp{}
	n.release("v2")
	n.crash(3)
	n.start(n.a, "v1", inputs("v1", "1"))
	n.a.Containers[0].Blocked = "a key of its Secret does not exist"
	n.judge()
	require.Equal(t, rolledBack, n.outcome())
	n.wait(15 * time.Second)
	require.Equal(t, "RolledBack v2", n.outcome())
}

func TestRunningContainerIsNotOnTrialForItsFiles(t *testing.T) {
	n := settledNode(t)
	n.Desired.Values = inputs("", "2")
	for _, p := range []*revision.Pod{n.a, n.b} {
		p.ReadySince, p.Containers[0].Ready = pod.Timestamp{}, false
	}
	n.judge()
	n.wait(time.Hour)
	require.Equal(t, "v1", n.outcome())
	require.Zero(t, n.directives(n.a))
}

func TestWithheldValuesAreNeverMounted(t *testing.T) {
	for reached, want := range map[bool]pod.ConfigVersions{true: "conf@2", false: "conf@1"} {
		n := settledNode(t)
		for _, version := range []string{"2", "3"} {
			n.Desired.Values, n.Now = inputs("", version), n.Now.Add(time.Hour)
			n.a.Reached, n.b.Reached = reached, reached
			n.state = revision.Judge(n.state, n.Input, &n.requeue).ReleaseState
		}
		require.Equal(t, want, n.state.ActionFor("a", "v1", revision.Pending).Directives.Mounted)
	}
}

func TestGoodTemplateFallsBackToTheFilesThatItWasLastShown(t *testing.T) {
	n := settledNode(t)
	n.Pods = n.Pods[:1]
	n.Desired.Values = inputs("", "2")
	n.judge()
	n.wait(time.Hour)
	n.release("v2")
	n.crash(3)
	require.Equal(t, inputs("v1", "1"), n.state.InputsOf("v1", "main"), "first what it has started from")

	n.start(n.a, "v1", inputs("v1", "1"))
	n.crash(3)
	n.release("v2")
	n.crash(3)
	require.EqualValues(t, "conf@2", n.state.InputsOf("v1", "main").ConfigMaps)
	n.start(n.a, "v1", inputs("v1", "2"))
	n.serve(n.a)
	require.Equal(t, rolledBack, n.outcome())
	require.Equal(t, inputs("v1", "2"), n.directives(n.a).Containers["main"])
}

func TestOnlyANewStartEndsATrialEarly(t *testing.T) {
	pinned := inputs("v1", "1")
	pinned.PinHash = pinned.Hash()
	for name, c := range map[string]struct {
		act  func(n *fakeNode)
		good string
	}{
		"the next pod still has its old container": {func(n *fakeNode) { n.b.Template = "v2" }, "v1"},
		"that container has restarted meanwhile":   {func(n *fakeNode) { n.start(n.b, "v1", inputs("v1", "1")); n.b.Template = "v2" }, "v1"},
		"its restart is reported after the update": {func(n *fakeNode) { n.start(n.b, "v2", pinned) }, "v1"},
		"the next pod starts from a new build":     {func(n *fakeNode) { n.start(n.b, "v2", inputs("rebuilt", "2")) }, "v2"},
	} {
		t.Run(name, func(t *testing.T) {
			n := settledNode(t)
			n.Desired = revision.Desired{Template: "v2", Values: inputs("", "2")}
			n.start(n.a, "v2", inputs("v1", "2"))
			n.serve(n.a)
			c.act(n)
			n.judge()
			require.Equal(t, c.good, n.state.LastGood().Template)
		})
	}
}

func TestReappearingInstanceEndsNoTrial(t *testing.T) {
	for name, c := range map[string]struct {
		id, template string
		inputs       pod.Inputs
	}{
		"its successor was removed":              {"next", "v2", inputs("v1", "2")},
		"its successor was blocked":              {"", "v2", inputs("v1", "2")},
		"its restart before the update was lost": {"next", "v1", inputs("v1", "1")},
	} {
		for when, candidateIsFirst := range map[string]bool{"after": true, "before": false} {
			t.Run(name+", and hid it "+when+" the first pod was available", func(t *testing.T) {
				n := settledNode(t)
				n.Desired = revision.Desired{Template: "v2", Values: inputs("", "2")}
				n.start(n.a, "v2", inputs("v1", "2"))
				if candidateIsFirst {
					n.serve(n.a)
				}
				exited := n.b.Containers[0]
				exited.ExitedID, exited.ExitedInputs = exited.ID, exited.Inputs
				exited.RunningSince, exited.Ready = time.Time{}, false
				successor := exited
				successor.ID, successor.Inputs = c.id, c.inputs

				n.b.Template, n.b.Containers[0], n.b.ReadySince = c.template, successor, pod.Timestamp{}
				n.judge()
				if !candidateIsFirst {
					n.serve(n.a)
				}
				require.NotNil(t, n.state.Candidate)
				n.b.Template, n.b.Containers[0] = "v2", exited
				n.judge()
				require.Equal(t, "v1", n.state.LastGood().Template)
			})
		}
	}
}

func TestReleaseStateOfAWithdrawnReleaseComesToRest(t *testing.T) {
	n := settledNode(t)
	n.Withdrawn = true
	n.release("v2")
	n.serve(n.a)
	before := n.state
	n.wait(time.Millisecond)
	require.Equal(t, before, n.state)
}

// The pod that replaces a failed one waits for its admission for a moment. That must not end the wait for the rollback.
func TestPodThatAwaitsAdmissionIsStillGoingBack(t *testing.T) {
	n := settledNode(t)
	n.Pods = n.Pods[:1]
	n.release("v2")
	n.crash(3)
	n.restore()
	n.a.Unadmitted = true
	n.judge()
	require.True(t, n.state.Outlook(revision.Manifest{}).GoingBack)
	n.wait(20 * time.Second)
	require.False(t, n.state.Outlook(revision.Manifest{}).GoingBack, "the node has no room")
}

// A SidecarSet's pod is ready only when its other containers have been pulled and started.
func TestStartTimeLeavesOutThePullsOfOtherContainers(t *testing.T) {
	n := firstInstall(t)
	n.wait(10 * time.Minute)
	n.a.LastStart = n.Now.Wall
	n.wait(20 * time.Second)
	n.serve(n.a)
	require.Equal(t, 20*time.Second, n.state.LastGood().Startup)
}
