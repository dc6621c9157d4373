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

// A hook's start is flushed to disk first, so that a restarted agent does not run it again.
func TestHookIsOnDiskFirst(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		b.disk.setFlushDelay(3 * time.Second)
		p := newPod("p", withHooks("main", pod.PostStart, pod.PreStop))
		queue := b.start(p)
		time.Sleep(time.Minute)
		started, startedAt := b.callTimes("start")[0], b.callTimes("hook")[0]
		require.GreaterOrEqual(b, startedAt.Sub(started), 3*time.Second)
		require.Equal(b, pod.HookDone, b.disk.latestState(p.UID).Containers["main"].PostStart.Stage)

		b.delay["hook"] = 10 * time.Second
		requestedAt := time.Now()
		queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
		time.Sleep(9 * time.Second)
		require.Equal(b, 3*time.Second, b.callTimes("hook")[1].Sub(requestedAt))
		require.Equal(b, pod.HookStarted, b.disk.flushedState(p.UID).Containers["main"].PreStop.Stage)
		time.Sleep(time.Minute)
		require.Equal(b, []string{"main 17s"}, b.stopCalls(), "the 30s grace period minus the flush and hook durations")
		require.Equal(b, 2, b.callCount("hook"))
	})
}

// The stop signal follows when the grace period expires, and the preStop hook ends with its container (invariant INV-26).
func TestHookTimesOut(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		p := newPod("p", withHooks("main", pod.PreStop))
		*p.Spec.TerminationGracePeriodSeconds = 5
		queue := b.start(p)
		b.settle()
		b.delay["hook"] = time.Hour
		startedAt := time.Now()
		queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
		time.Sleep(time.Minute)
		require.InDelta(b, 5, b.callTimes("stop")[0].Sub(startedAt).Seconds(), 0.1)
		require.Equal(b, []string{"main 2s"}, b.stopCalls())
		require.Equal(b, pod.ClassCancelled, pod.ClassOf(b.errs("hook")[0]))
		require.Contains(b, b.sink.takeEvents(), "Warning FailedPreStopHook main: PreStop hook did not finish within the grace period")
	})
}

// A failed hook records an event. After preStop the container is still stopped, and after postStart it is restarted.
func TestFailedHooks(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		p := newPod("p", withHooks("main", pod.PostStart, pod.PreStop))
		b.fails["hook"] = []error{errors.New("no"), errors.New("not now")}
		b.start(p)
		time.Sleep(time.Second)
		events := b.sink.takeEvents()
		require.Contains(b, events, "Warning FailedPostStartHook main: PostStart hook failed: no")
		require.Contains(b, events, "Normal Killing main: Container main failed its postStart hook")
		require.Contains(b, events, "Warning FailedPreStopHook main: PreStop hook failed: not now")
		require.Equal(b, []string{"main 30s"}, b.stopCalls())
		require.Equal(b, map[string]string{"main": "running"}, b.states(p.UID))
		st := b.sink.lastPublished(p.UID).Status.ContainerStatuses[0]
		require.EqualValues(b, 1, st.RestartCount)
		require.True(b, st.Ready)
	})
}

// A slow stop delays neither the restart nor the stop of another container.
func TestSlowStopDoesNotBlock(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		b.exitDelay["main"] = 25 * time.Second
		p := newPod("p", container("main"), withHooks("db", pod.PreStop))
		queue := b.start(p)
		b.settle()
		updated := p.DeepCopy()
		updated.Spec.Containers[0].Image = "main:2"
		queue.Add(podworkers.Update{Pod: updated})
		b.settle()
		require.Equal(b, []string{"main 30s"}, b.stopCalls())
		b.exit(p.UID, "db", 1)
		exitedAt := time.Now()
		b.sendStatus(queue, p)
		b.settle()
		require.Equal(b, map[string]string{"main": "created", "db": "running"}, b.states(p.UID), "the replacement of main must not start yet")
		require.Less(b, time.Since(exitedAt), time.Second)

		b.delay["hook"] = 3 * time.Second
		queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
		time.Sleep(4 * time.Second)
		require.Equal(b, []string{"main 30s", "db 27s"}, b.stopCalls(), "the signal comes right after the hook")
		time.Sleep(time.Minute)
		require.Len(b, b.sink.finishedPods(), 1)
	})
}

// If a container keeps running after a successful StopContainer, the call is retried with back-off, and counts as
// failed after the grace period.
func TestIneffectiveStop(t *testing.T) {
	for _, state := range []pod.State{pod.StateRunning, pod.StateUnknown} {
		withWorkers(t, func(b *fixture) {
			p := newPod("p")
			queue := b.start(p)
			b.settle()
			b.noEffect["stop"] = true
			b.locked(func() {
				b.editStatus = func(c *pod.Container) {
					if c.State == pod.StateRunning {
						c.State = state
					}
				}
			})
			*p.Spec.TerminationGracePeriodSeconds = 600
			queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
			time.Sleep(time.Minute)
			n := b.callCount("stop")
			require.Greater(b, n, 5, state)
			require.Less(b, n, 20, state)
			require.Zero(b, b.callCount("kill"))
			time.Sleep(10 * time.Minute)
			require.Equal(b, 1, b.callCount("kill"))
			require.Equal(b, []types.UID{p.UID}, b.sink.finishedPods())
		})
	}
}

// A container whose postStart hook was interrupted by shutdown does not count as started. It is replaced even if it
// exits with 0.
func TestShutdownDuringPostStart(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		p := newPod("p", withHooks("main", pod.PostStart), container("db"))
		p.Spec.RestartPolicy = corev1.RestartPolicyOnFailure
		b.delay["hook"] = time.Minute
		b.start(p)
		b.settle()
		timeoutCtx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		b.workers.Stop(timeoutCtx)
		cancel()
		require.Contains(b, b.sink.takeEvents(), "Warning FailedPostStartHook main: PostStart hook was interrupted because nodelet is shutting down; the container restarts when nodelet is back")

		b.restart()
		b.resume(p, b.disk.latestState(p.UID))
		time.Sleep(30 * time.Second)
		require.Equal(b, 2, b.callCount("start", "main"))
		require.False(b, b.sink.lastPublished(p.UID).Status.ContainerStatuses[1].Ready)
		time.Sleep(time.Minute)
		require.Equal(b, 2, b.callCount("hook"))
		require.True(b, b.sink.lastPublished(p.UID).Status.ContainerStatuses[1].Ready)
		require.Equal(b, map[string]string{"main": "running", "db": "running"}, b.states(p.UID))
	})
}

// A hook is canceled after the grace period even if the pod cannot be inspected.
func TestHookTimesOutWithoutInspection(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		p := newPod("p", container("main"), withHooks("db", pod.PreStop))
		*p.Spec.TerminationGracePeriodSeconds = 5
		queue := b.start(p)
		b.settle()
		b.delay["hook"] = time.Hour
		queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
		time.Sleep(time.Millisecond)
		b.locked(func() { b.down = true })
		time.Sleep(9 * time.Second) // the grace period, the two extra seconds, and one second of slack
		require.NotEqual(b, pod.ClassNone, pod.ClassOf(b.errs("hook")[0]), "the hook was canceled")
		b.locked(func() { b.down = false })
		time.Sleep(time.Minute)
		require.Len(b, b.sink.finishedPods(), 1)
	})
}

// A runtime outage is not a hook failure. A hook that could not start is retried, and an interrupted postStart hook is not.
func TestHookWithoutRuntime(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		b.fails["hook"] = []error{pod.Errorf(pod.ClassUnavailable, "", "the connection broke")}
		p := newPod("p", withHooks("main", pod.PostStart, pod.PreStop))
		queue := b.start(p)
		time.Sleep(time.Minute)
		require.Equal(b, map[string]string{"main": "running"}, b.states(p.UID))
		require.Equal(b, 1, b.callCount("hook"))
		require.Equal(b, 1, b.callCount("start"))
		require.True(b, b.sink.lastPublished(p.UID).Status.ContainerStatuses[0].Ready)
		require.Contains(b, b.sink.takeEvents(), "Warning FailedPostStartHook main: PostStart hook was interrupted because the container runtime became unavailable; it is not retried")

		b.locked(func() { b.down = true })
		queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
		time.Sleep(5500 * time.Millisecond)
		require.Equal(b, 1, b.callCount("hook"))
		b.locked(func() { b.down = false })
		time.Sleep(time.Minute)
		require.Equal(b, 2, b.callCount("hook"))
		require.Equal(b, []string{"main 30s"}, b.stopCalls())
		require.Empty(b, warnings(b.sink.takeEvents()))
	})
}
