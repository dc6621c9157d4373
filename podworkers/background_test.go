package podworkers_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/podworkers"
)

func withHooks(name string, kinds ...pod.HookKind) corev1.Container {
	c := container(name)
	c.Lifecycle = &corev1.Lifecycle{}
	h := &corev1.LifecycleHandler{Exec: &corev1.ExecAction{Command: []string{"hook"}}}
	for _, kind := range kinds {
		if kind == pod.PostStart {
			c.Lifecycle.PostStart = h
		} else {
			c.Lifecycle.PreStop = h
		}
	}
	return c
}

// TestHookIsOnDiskFirst: that a hook begins is on disk before it does, so
// that no agent begins it a second time.
func TestHookIsOnDiskFirst(t *testing.T) {
	inBubble(t, func(b *bench) {
		b.disk.set(false, 3*time.Second)
		p := newPod("p", withHooks("main", pod.PostStart, pod.PreStop))
		box := b.start(p)
		time.Sleep(time.Minute)
		started, began := b.when("start")[0], b.when("hook")[0]
		require.GreaterOrEqual(b, began.Sub(started), 3*time.Second)
		require.Equal(b, pod.HookDone, b.disk.record(p.UID).Containers["main"].PostStart.Stage)

		b.takes["hook"] = 10 * time.Second
		asked := time.Now()
		box.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
		time.Sleep(9 * time.Second)
		require.Equal(b, 3*time.Second, b.when("hook")[1].Sub(asked))
		require.Equal(b, pod.HookStarted, b.disk.onDisk(p.UID).Containers["main"].PreStop.Stage)
		time.Sleep(time.Minute)
		require.Equal(b, []string{"main 17s"}, b.graces(), "30s without the write and the hook")
		require.Equal(b, 2, b.did("hook"))
	})
}

// TestHookIsCutOff: INV-26. When the grace is over the hook is ended.
func TestHookIsCutOff(t *testing.T) {
	inBubble(t, func(b *bench) {
		p := newPod("p", withHooks("main", pod.PreStop))
		*p.Spec.TerminationGracePeriodSeconds = 5
		box := b.start(p)
		b.settle()
		b.takes["hook"] = time.Hour
		began := time.Now()
		box.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
		time.Sleep(time.Minute)
		require.InDelta(b, 5, b.when("stop")[0].Sub(began).Seconds(), 0.1)
		require.Equal(b, []string{"main 2s"}, b.graces())
		require.Equal(b, pod.ClassCancelled, pod.ClassOf(b.errs("hook")[0]))
		require.Contains(b, b.paper.take(), "Warning FailedPreStopHook main: PreStop hook did not end within the grace period and was ended")
	})
}

// TestFailedHooks: what fails is told; after a preStop hook the
// signal follows, after a postStart hook the container is stopped and restarted.
func TestFailedHooks(t *testing.T) {
	inBubble(t, func(b *bench) {
		p := newPod("p", withHooks("main", pod.PostStart, pod.PreStop))
		b.fails["hook"] = []error{errors.New("no"), errors.New("not now")}
		b.start(p)
		time.Sleep(time.Second)
		events := b.paper.take()
		require.Contains(b, events, "Warning FailedPostStartHook main: PostStart hook failed: no")
		require.Contains(b, events, "Normal Killing main: Container main failed its postStart hook")
		require.Contains(b, events, "Warning FailedPreStopHook main: PreStop hook failed: not now")
		require.Equal(b, []string{"main 30s"}, b.graces())
		require.Equal(b, map[string]string{"main": "running"}, b.states(p.UID))
		st := b.paper.report(p.UID).Status.ContainerStatuses[0]
		require.EqualValues(b, 1, st.RestartCount)
		require.True(b, st.Ready)
	})
}

// TestSlowStopHoldsUpNobody: a container that takes its time to end delays neither
// another one's restart nor its stop.
func TestSlowStopHoldsUpNobody(t *testing.T) {
	inBubble(t, func(b *bench) {
		b.stopTakes["main"] = 25 * time.Second
		p := newPod("p", container("main"), withHooks("db", pod.PreStop))
		box := b.start(p)
		b.settle()
		swapped := p.DeepCopy()
		swapped.Spec.Containers[0].Image = "main:2"
		box.Add(podworkers.Update{Pod: swapped})
		b.settle()
		require.Equal(b, []string{"main 30s"}, b.graces())
		b.exit(p.UID, "db", 1)
		ended := time.Now()
		b.seen(box, p)
		b.settle()
		require.Equal(b, map[string]string{"main": "created", "db": "running"}, b.states(p.UID), "the successor of main waits")
		require.Less(b, time.Since(ended), time.Second)

		b.takes["hook"] = 3 * time.Second
		box.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
		time.Sleep(4 * time.Second)
		require.Equal(b, []string{"main 30s", "db 27s"}, b.graces(), "the signal comes right after the hook")
		time.Sleep(time.Minute)
		require.Len(b, b.paper.gone(), 1)
	})
}

// TestLiesAboutStops: a runtime that says it stopped what goes on running is told again
// and again, at longer and longer intervals, and after the grace that is a failure like any
// other.
func TestLiesAboutStops(t *testing.T) {
	for _, state := range []pod.State{pod.StateRunning, pod.StateUnknown} {
		inBubble(t, func(b *bench) {
			p := newPod("p")
			box := b.start(p)
			b.settle()
			b.inert["stop"] = true
			b.change(func() { b.containers[p.UID][0].State = state })
			*p.Spec.TerminationGracePeriodSeconds = 600
			box.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
			time.Sleep(time.Minute)
			n := b.did("stop")
			require.Greater(b, n, 5, state)
			require.Less(b, n, 20, state)
			require.Zero(b, b.did("kill"))
			time.Sleep(10 * time.Minute)
			require.Equal(b, 1, b.did("kill"))
			require.Equal(b, []types.UID{p.UID}, b.paper.gone())
		})
	}
}

// TestLeavingDuringHook: an agent that leaves does not wait for a hook for ever,
// and the next one does not run it again.
func TestLeavingDuringHook(t *testing.T) {
	inBubble(t, func(b *bench) {
		p := newPod("p", withHooks("main", pod.PreStop))
		*p.Spec.TerminationGracePeriodSeconds = 600
		box := b.start(p)
		b.settle()
		b.takes["hook"] = time.Hour
		box.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
		b.settle()
		bound, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		b.workers.Stop(bound)
		cancel()
		require.Equal(b, pod.HookStarted, b.disk.onDisk(p.UID).Containers["main"].PreStop.Stage)
		require.Empty(b, b.graces())

		// Only what is durable is handed on.
		rec := b.disk.record(p.UID)
		main := rec.Containers["main"]
		main.PreStop.Mine = false
		rec = rec.Clone()
		rec.SetContainer("main", main)
		b.restart()
		b.resume(p, rec)
		b.settle()
		require.Equal(b, []string{"main 9m50s"}, b.graces())
		require.Equal(b, 1, b.did("hook"))
		require.Contains(b, b.paper.take(), "Warning FailedPreStopHook main: PreStop hook was cut off when nodelet ended; it is not run again")
	})
}

// TestLeavingDuringPostStart: a container whose hook ended with the agent is not taken for
// one that has started. Another one takes its place, though it ends well.
func TestLeavingDuringPostStart(t *testing.T) {
	inBubble(t, func(b *bench) {
		p := newPod("p", withHooks("main", pod.PostStart), container("db"))
		p.Spec.RestartPolicy = corev1.RestartPolicyOnFailure
		b.takes["hook"] = time.Minute
		b.start(p)
		b.settle()
		bound, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		b.workers.Stop(bound)
		cancel()
		require.Contains(b, b.paper.take(), "Warning FailedPostStartHook main: PostStart hook was cut off since nodelet ends; the container is restarted by the next one")

		b.restart()
		b.resume(p, b.disk.record(p.UID))
		time.Sleep(30 * time.Second)
		require.Equal(b, 2, b.did("start", "main"))
		require.False(b, b.paper.report(p.UID).Status.ContainerStatuses[1].Ready)
		time.Sleep(time.Minute)
		require.Equal(b, 2, b.did("hook"))
		require.True(b, b.paper.report(p.UID).Status.ContainerStatuses[1].Ready)
		require.Equal(b, map[string]string{"main": "running", "db": "running"}, b.states(p.UID))
	})
}

// TestHookIsCutOffUnseen: a hook ends with its grace although the pod cannot
// be looked at.
func TestHookIsCutOffUnseen(t *testing.T) {
	inBubble(t, func(b *bench) {
		p := newPod("p", container("main"), withHooks("db", pod.PreStop))
		*p.Spec.TerminationGracePeriodSeconds = 5
		box := b.start(p)
		b.settle()
		b.takes["hook"] = time.Hour
		box.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
		time.Sleep(time.Millisecond)
		b.change(func() { b.down = true })
		time.Sleep(7 * time.Second)
		require.NotEqual(b, pod.ClassNone, pod.ClassOf(b.errs("hook")[0]), "it was ended")
		b.change(func() { b.down = false })
		time.Sleep(time.Minute)
		require.Len(b, b.paper.gone(), 1)
	})
}

// TestHookWithoutRuntime: a runtime that is away is no failure of a hook. One that could not
// begin does so when it is back, and one that was running is not run again.
func TestHookWithoutRuntime(t *testing.T) {
	inBubble(t, func(b *bench) {
		b.fails["hook"] = []error{pod.Errorf(pod.ClassUnavailable, "", "the connection broke")}
		p := newPod("p", withHooks("main", pod.PostStart, pod.PreStop))
		box := b.start(p)
		time.Sleep(time.Minute)
		require.Equal(b, map[string]string{"main": "running"}, b.states(p.UID))
		require.Equal(b, 1, b.did("hook"))
		require.Equal(b, 1, b.did("start"))
		require.True(b, b.paper.report(p.UID).Status.ContainerStatuses[0].Ready)
		require.Contains(b, b.paper.take(), "Warning FailedPostStartHook main: PostStart hook was cut off when the container runtime went away; it is not run again")

		b.change(func() { b.down = true })
		box.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
		time.Sleep(5500 * time.Millisecond)
		require.Equal(b, 1, b.did("hook"))
		b.change(func() { b.down = false })
		time.Sleep(time.Minute)
		require.Equal(b, 2, b.did("hook"))
		require.Equal(b, []string{"main 24s"}, b.graces())
		require.Empty(b, warnings(b.paper.take()))
	})
}
