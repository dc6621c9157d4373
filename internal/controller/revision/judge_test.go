package revision_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/pod"
)

// The outcomes of a release of v2.
const (
	continues  = "v2"
	rolledBack = "RolledBack v1"
	postponed  = "RolloutPostponed v1"
	noRollback = "RolloutFailed v2"
)

// releaseCases begin when pod a has started from v2, while pod b serves v1.
type releaseCases map[string]struct {
	want string
	act  func(n *fakeNode)
}

func (cases releaseCases) run(t *testing.T, hasData bool) {
	t.Helper()
	for name, tt := range cases {
		t.Run(name, func(t *testing.T) {
			n := settledNode(t)
			n.a.Containers[0].HasData = hasData
			n.release("v2")
			tt.act(n)
			require.Equal(t, tt.want, n.outcome())
			require.Equal(t, revision.UseGood, n.history.ActionFor("b", "", revision.Pending).From, "other pods are protected")
		})
	}
}

func TestFailure(t *testing.T) {
	releaseCases{
		"two exits":                           {continues, func(n *fakeNode) { n.crash(2); n.judge() }},
		"three exits":                         {rolledBack, func(n *fakeNode) { n.crash(3) }},
		"exits with 0 before it is available": {rolledBack, func(n *fakeNode) { n.finish(3) }},
		"three exits in eleven minutes": {continues, func(n *fakeNode) {
			n.Deadline = 0
			n.crash(1)
			n.wait(11 * time.Minute)
			n.crash(2)
		}},
		"a surge pod":                    {"RolledBack v2", func(n *fakeNode) { n.a.Surge = true; n.crash(3); n.wait(time.Hour) }},
		"a surge pod recovers":           {continues, func(n *fakeNode) { n.a.Surge = true; n.crash(3); n.serve(n.a) }},
		"a surge pod that was available": {rolledBack, func(n *fakeNode) { n.a.Surge = true; n.serve(n.a); n.crash(3) }},
		"the starting neighbour has crashed too": {rolledBack, func(n *fakeNode) {
			n.starting = "db"
			n.crash(2)
			n.starting, n.crashed = "", []string{"db"}
			n.crash(1)
		}},
		"a starting neighbour does not stop the deadline": {rolledBack, func(n *fakeNode) { n.starting = "db"; n.crash(3); n.wait(deadline) }},
		"a reboot keeps the failure":                      {rolledBack, func(n *fakeNode) { n.crash(3); n.reboot() }},
		"cannot be created": {rolledBack, func(n *fakeNode) {
			n.a.Containers[0].CreateError = "no such user"
			n.judge()
		}},
		"before the deadline": {continues, func(n *fakeNode) { n.wait(deadline - time.Second) }},
		"deadline":            {rolledBack, func(n *fakeNode) { n.wait(deadline) }},
		"no deadline":         {continues, func(n *fakeNode) { n.Deadline = 0; n.wait(time.Hour) }},
		"readiness gate":      {rolledBack, func(n *fakeNode) { n.a.Containers[0].Ready = true; n.wait(deadline) }},
		"Hold":                {noRollback, func(n *fakeNode) { n.OnFailure = apps.OnFailureHold; n.crash(3) }},
		"a pod that is not rolled back recovers": {continues, func(n *fakeNode) {
			n.OnFailure = apps.OnFailureHold
			n.crash(3)
			n.serve(n.a)
		}},
		"an edited value retries": {continues, func(n *fakeNode) {
			n.crash(3)
			n.Desired.Values = inputs("", "2")
			n.judge()
		}},
		"a new template has its own count": {"v3", func(n *fakeNode) { n.crash(3); n.release("v3"); n.crash(2) }},
	}.run(t, false)
}

func TestNoNeedlessRollback(t *testing.T) {
	block := func(n *fakeNode) { n.a.Containers[0].Blocked = "no such image"; n.judge() }
	releaseCases{
		"another pod is available": {continues, func(n *fakeNode) { n.start(n.b, "v2", inputs("v2", "1")); n.serve(n.b); n.crash(3) }},
		"another revision is unready": {continues, func(n *fakeNode) {
			n.a.Containers[0].Ready, n.a.OthersMayBeAtFault = true, true
			n.wait(deadline)
		}},
		"slow pull":                    {continues, func(n *fakeNode) { n.a.Containers[0].Pulling = true; n.wait(deadline) }},
		"a surge pod waits":            {continues, func(n *fakeNode) { n.a.Surge = true; block(n); n.wait(deadline) }},
		"a pod is down while it waits": {postponed, func(n *fakeNode) { block(n); n.wait(15 * time.Second) }},
		"a postponed update resumes":   {continues, func(n *fakeNode) { block(n); n.wait(15 * time.Second); n.wait(30 * time.Second) }},
		"a dependency is starting":     {continues, func(n *fakeNode) { n.starting = "db"; n.crash(5) }},
		"a sibling is starting":        {continues, func(n *fakeNode) { n.a.Containers[0].StartingSibling = "proxy"; n.crash(5) }},
		"a dependency has started":     {continues, func(n *fakeNode) { n.starting = "db"; n.crash(3); n.starting = ""; n.crash(2) }},
		"another neighbour has crashed": {continues, func(n *fakeNode) {
			n.starting = "db"
			n.crash(3)
			n.starting, n.crashed = "", []string{"api"}
			n.crash(2)
		}},
		"downtime of the node":                {continues, func(n *fakeNode) { n.reboot(); n.wait(deadline - time.Second) }},
		"runtime outage":                      {continues, func(n *fakeNode) { n.runtimeDown = true; n.wait(deadline) }},
		"not inspected yet":                   {continues, func(n *fakeNode) { n.b.Unobserved = true; n.crash(3) }},
		"suspended":                           {continues, func(n *fakeNode) { n.a.Suspended = true; n.wait(deadline) }},
		"exits with 0 after it was available": {continues, func(n *fakeNode) { n.serve(n.a); n.finish(5) }},
	}.run(t, false)
}

func TestLateFailure(t *testing.T) {
	releaseCases{
		"crashes every 40 seconds": {rolledBack, func(n *fakeNode) {
			for range 3 {
				n.serve(n.a)
				n.wait(40 * time.Second)
				n.crash(1)
			}
		}},
		"crashes after nine minutes": {rolledBack, func(n *fakeNode) { n.serve(n.a); n.wait(9 * time.Minute); n.crash(3) }},
		"crashes after ten minutes": {continues, func(n *fakeNode) {
			n.start(n.b, "v2", inputs("v2", "1"))
			n.serve(n.a)
			n.wait(10 * time.Minute)
			n.crash(3)
		}},
		"counts from the last pod": {rolledBack, func(n *fakeNode) {
			n.serve(n.a)
			n.wait(time.Hour)
			n.start(n.b, "v2", inputs("v2", "1"))
			n.wait(9 * time.Minute)
			n.crash(3)
		}},
		"the next release returns to it": {"RolledBack v2", func(n *fakeNode) { n.serve(n.a); n.release("v3"); n.crash(3) }},
		"briefly ready is not good": {rolledBack, func(n *fakeNode) {
			n.a.ReadySince = n.Now
			n.wait(time.Second)
			n.release("v3")
			n.crash(3)
		}},
	}.run(t, false)
}

func TestDataComesFirst(t *testing.T) {
	migrate := func(n *fakeNode) { n.wait(10 * time.Second); n.crash(3) }
	addInit := func(n *fakeNode, completed bool) {
		n.a.Containers = append(n.a.Containers, revision.Container{
			Name: "init", Start: revision.Start{Image: "new"}, Init: true, HasData: true, MayHaveCompleted: completed,
		})
	}
	releaseCases{
		"short runs":                       {rolledBack, func(n *fakeNode) { n.wait(9 * time.Second); n.crash(3) }},
		"a run of ten seconds":             {noRollback, migrate},
		"a long run that has ended":        {noRollback, func(n *fakeNode) { n.a.Containers[0].LongestRun = 10 * time.Second; n.crash(3) }},
		"a long run before a reboot":       {noRollback, func(n *fakeNode) { n.wait(10 * time.Second); n.reboot(); n.crash(3) }},
		"a changed init has completed":     {noRollback, func(n *fakeNode) { addInit(n, true); n.crash(3) }},
		"a changed init has not completed": {rolledBack, func(n *fakeNode) { addInit(n, false); n.crash(3) }},
		"the next release fails quickly":   {"RolloutFailed v3", func(n *fakeNode) { migrate(n); n.release("v3"); n.crash(3) }},
		"a migrated pod becomes available": {continues, func(n *fakeNode) { migrate(n); n.serve(n.a) }},
		"a migrated pod fails again":       {noRollback, func(n *fakeNode) { migrate(n); n.serve(n.a); n.crash(3) }},
		"an unchanged image":               {rolledBack, func(n *fakeNode) { n.a.Containers[0].ImageID = "v1"; migrate(n) }},
		"an init container without the volume": {rolledBack, func(n *fakeNode) {
			addInit(n, true)
			n.a.Containers[1].HasData = false
			n.crash(3)
		}},
		"Rollback":                    {rolledBack, func(n *fakeNode) { migrate(n); n.OnFailure = apps.OnFailureRollback; n.judge() }},
		"deadline":                    {noRollback, func(n *fakeNode) { n.wait(deadline) }},
		"no deadline ends NoRollback": {noRollback, func(n *fakeNode) { migrate(n); n.wait(24 * time.Hour) }},
	}.run(t, true)
}

func TestFirstInstallNeverFails(t *testing.T) {
	n := firstInstall(t)
	n.crash(3)
	n.wait(deadline)
	require.Equal(t, "v1", n.outcome())
	require.Zero(t, n.pins(n.a))
}

func TestRestartFromOtherInputsIsTrial(t *testing.T) {
	for change, tried := range map[string]pod.Inputs{"the build of image app:v1": inputs("rebuilt", "1"), "ConfigMap conf": inputs("v1", "2")} {
		t.Run(change, func(t *testing.T) {
			n := settledNode(t)
			n.Desired.Values = inputs("", tried.ValuesHash)
			n.judge()
			require.Zero(t, n.pins(n.a), "the next start tries what is new")
			n.start(n.a, "v1", tried)
			require.Equal(t, pod.Pins{Unproven: true}, n.pins(n.a))
			n.crash(3)
			require.Equal(t, []string{change}, n.history.Published().Changes)
			for _, p := range []*revision.Pod{n.a, n.b} {
				require.Equal(t, inputs("v1", "1"), n.pins(p).Containers["main"])
				require.EqualValues(t, "conf@1", n.pins(p).Mounted)
			}
			require.Equal(t, []string{n.a.Containers[0].ID}, n.pins(n.a).Outdated, "only the failed container restarts")
		})
	}
}

func TestPinsDuringRelease(t *testing.T) {
	n := settledNode(t)
	n.Desired = revision.Desired{Template: "v2", Values: inputs("", "2")}
	n.start(n.a, "v2", inputs("v2", "2"))
	require.Equal(t, pod.Pins{Unproven: true}, n.pins(n.a))
	old := pod.Pins{Containers: map[string]pod.Inputs{"main": inputs("v1", "1")}, Mounted: "conf@1"}
	require.Equal(t, old, n.pins(n.b))
	n.serve(n.a)
	require.Zero(t, n.pins(n.a))
	require.Equal(t, old, n.pins(n.b), "the old template keeps its values")
	n.start(n.b, "v2", inputs("v2", "2"))
	n.serve(n.b)
	n.wait(10 * time.Minute)
	require.True(t, n.history.FollowsManifests())
}

func TestSecretsAreNeverPinned(t *testing.T) {
	n := firstInstall(t)
	n.a.Containers[0].SecretsHash = "k-old"
	n.serve(n.a)
	n.release("v2")
	n.crash(3)
	require.Equal(t, inputs("v1", "1"), n.pins(n.b).Containers["main"])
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
	require.Zero(t, n.pins(n.a))
}

func TestRevisionThatLacksAKeyIsNotRetried(t *testing.T) {
	n := settledNode(t)
	n.Desired.Values.Incomplete = true
	n.release("v2")
	n.a.Containers[0].Blocked = "the key does not exist"
	n.judge()
	n.wait(15 * time.Second)
	n.wait(time.Hour)
	require.Equal(t, postponed, n.outcome())
}

func TestWithheldValuesAreNeverMounted(t *testing.T) {
	for reached, want := range map[bool]pod.ConfigVersions{true: "conf@2", false: "conf@1"} {
		n := settledNode(t)
		for _, version := range []string{"2", "3"} {
			n.Desired.Values, n.Now = inputs("", version), n.Now.Add(time.Hour)
			n.a.Reached, n.b.Reached = reached, reached
			n.history = revision.Judge(n.history, n.Input, &n.requeue).History
		}
		require.Equal(t, want, n.history.ActionFor("a", "v1", revision.Pending).Pins.Mounted)
	}
}

func TestMigratedPodIsNotPinnedWhileTheNextReleaseWaits(t *testing.T) {
	n := settledNode(t)
	n.a.Containers[0].HasData = true
	n.start(n.a, "v1", inputs("rebuilt", "1"))
	n.wait(10 * time.Second)
	n.crash(3)
	n.Desired.Template = "v2"
	n.judge()
	require.Empty(t, n.pins(n.a).Containers, "the old build may not read the data")
	require.Empty(t, n.pins(n.a).Outdated)
}

func TestGoodTemplateFallsBackToTheFilesThatItWasLastShown(t *testing.T) {
	n := settledNode(t)
	n.Pods = n.Pods[:1]
	n.Desired.Values = inputs("", "2")
	n.judge()
	n.wait(time.Hour)
	n.release("v2")
	n.crash(3)
	require.Equal(t, inputs("v1", "1"), n.history.InputsOf("v1", "main"), "first what it has started from")

	n.start(n.a, "v1", inputs("v1", "1"))
	n.crash(3)
	n.release("v2")
	n.crash(3)
	require.EqualValues(t, "conf@2", n.history.InputsOf("v1", "main").ConfigMaps)
	n.start(n.a, "v1", inputs("v1", "2"))
	n.serve(n.a)
	require.Equal(t, rolledBack, n.outcome())
	require.Equal(t, inputs("v1", "2"), n.pins(n.a).Containers["main"])
}

func TestMigrationHoldsAllUpdatedPodsThatShareTheData(t *testing.T) {
	for shared, want := range map[bool][]string{true: {"a", "b"}, false: {"a"}} {
		n := settledNode(t)
		n.SharesData, n.a.Containers[0].HasData, n.b.Containers[0].HasData = shared, true, true
		n.release("v2")
		n.wait(10 * time.Second)
		require.Equal(t, []string{"a"}, n.history.Migrated, "the other pod has never left the good revision")
		n.start(n.b, "v2", inputs("v2", "1"))
		n.crash(3)
		require.Equal(t, want, n.history.Migrated)
	}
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
			require.Equal(t, c.good, n.history.LastGood().Template)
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
				require.NotNil(t, n.history.Candidate)
				n.b.Template, n.b.Containers[0] = "v2", exited
				n.judge()
				require.Equal(t, "v1", n.history.LastGood().Template)
			})
		}
	}
}

func TestHistoryOfAWithdrawnReleaseComesToRest(t *testing.T) {
	n := settledNode(t)
	n.Withdrawn = true
	n.release("v2")
	n.serve(n.a)
	before := n.history
	n.wait(time.Millisecond)
	require.Equal(t, before, n.history)
}
