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
	before := n.state.State
	n.wait(d - time.Second)
	require.Equal(n.t, before, n.state.State)
	require.Equal(n.t, time.Second, n.requeue.WakeAt.Until(n.Now))
	n.wait(time.Second)
	require.Equal(n.t, next, n.state.State)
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

func TestApplicationThatRestartsInBothVersionsEndsOnTheRelease(t *testing.T) {
	for _, period := range []time.Duration{30 * time.Second, 2 * time.Minute, 3 * time.Minute} {
		n := settledNode(t)
		n.Pods = n.Pods[:1]
		n.release("v2")
		for age := time.Duration(0); n.state.State != revision.Settled; age += 10 * time.Second {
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
		require.Equal(t, "v2", n.state.LastGood().Template)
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
		require.Equal(t, []string{p.Containers[0].ID}, n.directives(p).Outdated)
		require.Empty(t, n.directives(p).Containers)
		n.start(p, "v1", inputs("v1", "2"))
		require.Empty(t, n.directives(p).Outdated)
		n.serve(p)
	}
	require.Equal(t, pod.Directives{}, n.directives(n.a))
	require.Nil(t, n.state.Published())
}

// The status says when the state began, which a reboot does not change, and what happens next.
func TestStatusOfEachState(t *testing.T) {
	n := firstInstall(t)
	expect := func(state string, since time.Time, next string) {
		t.Helper()
		status := n.state.Status(n.OnFailure, revision.Manifest{})
		require.Equal(t, state, status.State)
		require.Equal(t, since, status.Since)
		require.Contains(t, status.Next, next)
	}
	expect("NoRollback", n.Now.Wall, "there is no good revision to return to")
	n.serve(n.a)
	n.serve(n.b)
	settled := n.state.StateSince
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
