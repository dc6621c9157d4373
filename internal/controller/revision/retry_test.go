package revision_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/pod"
)

// restoredNode returns a node whose only pod has gone back from v2, which has crashed for 20 seconds.
func restoredNode(t *testing.T) *fakeNode {
	t.Helper()
	n := settledNode(t)
	n.Pods = n.Pods[:1]
	n.release("v2")
	n.wait(20 * time.Second)
	n.crash(3)
	n.restore()
	return n
}

// expectAfter requires that the node asks for a decision after exactly the given time, and then changes its state.
func (n *fakeNode) expectAfter(d time.Duration, next revision.State) {
	n.t.Helper()
	before := n.history.State
	n.wait(d - time.Second)
	require.Equal(n.t, before, n.history.State)
	require.Equal(n.t, time.Second, n.requeue.WakeAt.Until(n.Now))
	n.wait(time.Second)
	require.Equal(n.t, next, n.history.State)
}

func TestStatusNamesTheRestartWhileTheGoodRevisionIsDown(t *testing.T) {
	for name, goDown := range map[string]func(n *fakeNode){
		"it crashes":                    func(n *fakeNode) { n.crash(1) },
		"it crashes after it served":    func(n *fakeNode) { n.serve(n.a); n.crash(1) },
		"it is unready after it served": func(n *fakeNode) { n.serve(n.a); n.restore() },
		"it misses the deadline": func(n *fakeNode) {
			n.history.Release.TrialIsCostly = true
			n.wait(deadline)
		},
	} {
		n := restoredNode(t)
		n.b.Suspended, n.b.ReadySince = true, pod.Timestamp{}
		goDown(n)
		require.Equal(t, revision.Restored, n.history.State, name)
		next := n.history.Outlook(revision.Manifest{Restart: "nodelet restart x"}).String()
		require.Contains(t, next, "run `nodelet restart x`", name)
		require.NotContains(t, next, "next try", name)
	}
}

func TestReleaseGetsTwoRetries(t *testing.T) {
	n := restoredNode(t)
	for _, delay := range []time.Duration{time.Minute, 10 * time.Minute} {
		require.Contains(t, n.history.Report(revision.Manifest{}).Message, "the next try comes when")
		n.serve(n.a)
		require.Contains(t, n.history.Report(revision.Manifest{}).Message, "the next try comes at "+n.Now.Wall.Add(delay).Format(time.TimeOnly))
		n.expectAfter(delay, revision.Retry)
		n.release("v2")
		require.Equal(t, "RolledBack v2", n.outcome())
		n.crash(1)
		require.Equal(t, rolledBack, n.outcome())
		n.restore()
	}
	n.serve(n.a)
	n.wait(24 * time.Hour)
	require.Equal(t, rolledBack, n.outcome())
	require.Contains(t, n.history.Report(revision.Manifest{}).Message, "no retry is left")

	n.release("v3")
	n.crash(3)
	n.restore()
	n.serve(n.a)
	n.expectAfter(time.Minute, revision.Retry)
}

func TestFailureEndsWhenTheRetryIsAvailable(t *testing.T) {
	n := restoredNode(t)
	n.serve(n.a)
	n.wait(time.Minute)
	n.release("v2")
	n.serve(n.a)
	require.Nil(t, n.history.Published())
	n.expectAfter(10*time.Minute, revision.Settled)
	require.Equal(t, "v2", n.history.LastGood().Template)
}

func TestMissedDeadlineLeavesOneShortRetry(t *testing.T) {
	for startup, want := range map[time.Duration][2]time.Duration{
		0: {deadline, time.Minute}, 4 * time.Minute: {8 * time.Minute, 8 * time.Minute},
	} {
		n := firstInstall(t)
		n.Pods = n.Pods[:1]
		n.wait(startup)
		n.serve(n.a)
		n.release("v2")
		n.expectAfter(want[0], revision.Restored)
		n.restore()
		n.serve(n.a)
		n.expectAfter(10*time.Minute, revision.Retry)
		n.release("v2")
		n.expectAfter(want[1], revision.Restored)
		require.Contains(t, n.history.Report(revision.Manifest{}).Message, "no retry is left")
	}
}

func TestMissedDeadlineSaysWhetherTheReleaseHadServed(t *testing.T) {
	for served, want := range map[bool]string{false: "did not become ready", true: "although the release had been serving"} {
		n := settledNode(t)
		n.Pods = n.Pods[:1]
		n.release("v2")
		if served {
			n.serve(n.a)
			n.a.ReadySince, n.a.Containers[0].Ready = pod.Timestamp{}, false
			n.judge()
		}
		n.expectAfter(deadline, revision.Restored)
		require.Contains(t, n.history.Report(revision.Manifest{}).Message, want)
	}
}

func TestTrialsGetLongerWhileBothRevisionsFail(t *testing.T) {
	n := restoredNode(t)
	for length := 40 * time.Second; length < 3*time.Hour; length *= 2 {
		n.crash(3)
		n.release("v2")
		n.crash(3)
		require.Equal(t, "RolledBack v2", n.outcome())
		n.expectAfter(min(length, time.Hour), revision.Restored)
		n.restore()
	}
}

func TestGoodRevisionThatHasServedOutlastsShortOutages(t *testing.T) {
	n := restoredNode(t)
	for range 2 {
		n.serve(n.a)
		n.wait(10 * time.Minute)
		n.release("v2")
		n.crash(1)
		n.restore()
	}
	n.crash(3)
	n.expectAfter(10*time.Minute, revision.Trial)
	n.release("v2")
	n.crash(3)
	require.Equal(t, rolledBack, n.outcome())
}

func TestApplicationThatRestartsInBothVersionsEndsOnTheRelease(t *testing.T) {
	for _, period := range []time.Duration{30 * time.Second, 2 * time.Minute, 3 * time.Minute} {
		n := settledNode(t)
		n.Pods = n.Pods[:1]
		n.release("v2")
		for age := time.Duration(0); n.history.State != revision.Settled; age += 10 * time.Second {
			require.Less(t, n.Now.Boot, 4*time.Hour, "crashes every %s", period)
			if age >= period {
				n.crash(1)
			}
			if next := n.nextTemplate(); next != n.a.Template || age >= period {
				n.start(n.a, next, inputs(next, "1"))
				n.serve(n.a)
				age = 0
			}
			n.wait(10 * time.Second)
		}
		require.Equal(t, "v2", n.history.LastGood().Template)
	}
}

func TestRetryOfValuesRestartsOnePodAtATime(t *testing.T) {
	n := settledNode(t)
	n.Desired.Values = inputs("", "2")
	n.start(n.a, "v1", inputs("v1", "2"))
	n.start(n.b, "v1", inputs("v1", "2"))
	n.crash(3)
	pinned := inputs("v1", "1")
	pinned.PinHash = pinned.Hash()
	pods := []*revision.Pod{n.a, n.b}
	for _, p := range pods {
		n.start(p, "v1", pinned)
		n.serve(p)
	}
	n.wait(time.Minute)
	for _, p := range pods {
		n.judge()
		require.Equal(t, []string{p.Containers[0].ID}, n.pins(p).Outdated)
		require.Empty(t, n.pins(p).Containers)
		n.start(p, "v1", inputs("v1", "2"))
		require.Empty(t, n.pins(p).Outdated)
		n.serve(p)
	}
	require.Equal(t, pod.Pins{}, n.pins(n.a))
	require.Nil(t, n.history.Published())
}

func TestShortOutageCausesNoCostlyTrial(t *testing.T) {
	for name, fail := range map[string]func(n *fakeNode){
		"it has missed its deadline": func(n *fakeNode) { n.wait(deadline) },
		"it may migrate data":        func(n *fakeNode) { n.a.Containers[0].HasData = true; n.crash(3) },
	} {
		t.Run(name, func(t *testing.T) {
			n := settledNode(t)
			n.Pods = n.Pods[:1]
			n.release("v2")
			fail(n)
			n.restore()
			n.crash(3)
			n.expectAfter(10*time.Minute, revision.Trial)
		})
	}
}

// The status says when the state began, which a reboot does not change, and what happens next.
func TestStatusOfEachState(t *testing.T) {
	n := firstInstall(t)
	expect := func(state string, since time.Time, next string) {
		t.Helper()
		status := n.history.Status(n.OnFailure, revision.Manifest{})
		require.Equal(t, state, status.State)
		require.Equal(t, since, status.Since)
		require.Contains(t, status.Next, next)
	}
	expect("NoRollback", n.Now.Wall, "there is no good revision to return to")
	n.serve(n.a)
	n.serve(n.b)
	settled := n.history.StateSince
	n.wait(time.Hour)
	expect("Settled", settled, "a trial begins with the next release")

	n.release("v2")
	expect("Trial", n.Now.Wall, "if it fails before, the last good revision serves instead")
	n.OnFailure = apps.OnFailureHold
	expect("Trial", n.Now.Wall, "if it fails before, it is not rolled back, because nodelet.dev/on-failure is Hold")
	n.crash(3)
	expect("NoRollback", n.Now.Wall, "the pods keep trying")

	n.OnFailure = ""
	n.release("v3")
	n.a.Containers[0].Blocked = "no image"
	n.wait(time.Second)
	n.wait(15 * time.Second)
	expect("Postponed", n.Now.Wall, "the next try comes at "+n.Now.Wall.Add(30*time.Second).Format(time.TimeOnly))

	n.release("v4")
	n.crash(3)
	restored := n.Now.Wall
	n.restore()
	n.reboot()
	expect("Restored", restored, "the next try comes when that revision has served for 1 min")
	n.serve(n.a)
	n.wait(time.Minute)
	expect("Retry", n.Now.Wall, "retry 1 of 2 is running")
	retry := n.Now.Wall
	n.start(n.a, "v4", inputs("v4", "1"))
	n.serve(n.a)
	expect("Retry", retry, "at "+n.Now.Wall.Add(10*time.Minute).Format(time.TimeOnly)+" UTC at the earliest")
}
