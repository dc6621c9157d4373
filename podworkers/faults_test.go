package podworkers_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/podworkers"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// Restarts back off by exactly 10 s, 20 s, 40 s and so on from the exit, without runtime calls in between.
func TestRestartBackoff(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		b.crashes["main"] = 1
		p := newPod("p")
		b.start(p)
		time.Sleep(30 * time.Minute)
		b.settle()
		require.Equal(b, []int{0, 10, 20, 40, 80, 160, 300, 300, 300, 300}, intervals(b.callTimes("start"))[:10])
		calls := b.totalCalls()
		started := b.callTimes("start")
		time.Sleep(time.Until(started[len(started)-1].Add(299 * time.Second)))
		require.Equal(b, calls, b.totalCalls(), "no polling")
		require.Equal(b, "CrashLoopBackOff", b.sink.waitingReasons(p.UID)[0].Reason)
		n := 0
		for _, e := range b.sink.takeEvents() {
			if e == "Warning BackOff main: Back-off restarting failed container main in pod shop/p" {
				n++
			}
		}
		require.Equal(b, len(started)-1, n, "one event per back-off")
	})
}

// Neither an agent restart nor an update changes a pending back-off (invariant INV-14).
func TestBackoffSurvivesAgentRestart(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		b.crashes["main"] = 1
		p := newPod("p")
		queue := b.start(p)
		time.Sleep(time.Minute + 15*time.Second) // the 80 s back-off started at 70 s
		for range 20 {
			queue.Add(podworkers.Update{})
			b.sendStatus(queue, p)
		}
		require.Equal(b, 5, b.callCount("start"))
		b.shutdown()
		time.Sleep(10 * time.Second)
		b.restart()
		b.resume(p, b.disk.latestState(p.UID))
		time.Sleep(90 * time.Second)
		require.Equal(b, []int{0, 10, 20, 40, 80}, intervals(b.callTimes("start")))
	})
}

// Workers do not spin during a runtime outage, and recover quickly.
func TestRuntimeUnavailable(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		p, q := newPod("running"), newPod("new")
		queue := b.start(p)
		b.settle()
		b.locked(func() { b.down = true })
		b.exit(p.UID, "main", 1)
		b.sendStatus(queue, p)
		b.start(q)
		before := b.totalCalls()
		time.Sleep(10 * time.Minute)
		require.Less(b, b.totalCalls()-before, 200, "workers must back off during the outage")
		b.locked(func() { b.down = false })
		back := time.Now()
		time.Sleep(12 * time.Second)
		b.settle()
		require.Equal(b, "running", b.states(p.UID)["main"])
		require.Equal(b, "running", b.states(q.UID)["main"])
		require.Less(b, b.callTimes("start")[1].Sub(back), 11*time.Second)
	})
}

// A status from the PLEG resets the inspection back-off after an outage.
func TestPLEGStatusResetsBackoff(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		b.down = true
		p := newPod("p")
		queue := b.start(p)
		time.Sleep(5 * time.Minute)
		b.locked(func() { b.down = false })
		calls := b.totalCalls()
		b.sendStatus(queue, p)
		require.Greater(b, b.totalCalls(), calls)
		require.Equal(b, "running", b.states(p.UID)["main"])
	})
}

// Failed inspections are retried with exponential back-off.
func TestFailedInspections(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		b.fails["inspect"] = slices.Repeat([]error{errors.New("cannot list")}, 7)
		p := newPod("p")
		b.start(p)
		time.Sleep(2 * time.Minute)
		b.settle()
		at := b.callTimes("inspect")[:8]
		var waits []time.Duration
		for i := range at[1:] {
			waits = append(waits, at[i+1].Sub(at[i]).Round(100*time.Millisecond))
		}
		require.Equal(b, []time.Duration{500e6, 1e9, 2e9, 4e9, 8e9, 10e9, 10e9}, waits)
		require.Equal(b, map[string]string{"main": "running"}, b.states(p.UID))
	})
}

// A hung inspection times out and does not delay other pods (invariant INV-23).
func TestHungInspection(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		p, q := newPod("stuck"), newPod("fine")
		b.delay["inspect uid-stuck"] = time.Hour
		b.start(p)
		b.start(q)
		b.settle()
		require.Equal(b, map[string]string{"main": "running"}, b.states(q.UID))
		time.Sleep(10 * time.Minute)
		require.InDelta(b, 5, b.callCount("inspect", "uid-stuck"), 1)
		b.locked(func() { delete(b.delay, "inspect uid-stuck") })
		time.Sleep(3 * time.Minute)
		require.Equal(b, map[string]string{"main": "running"}, b.states(p.UID))
	})
}

// Calls that succeed without effect are retried with back-off, and the pod starts soon after the runtime recovers.
func TestNoEffect(t *testing.T) {
	for _, op := range []string{"create-sandbox", "create", "start"} {
		withWorkers(t, func(b *fixture) {
			b.noEffect[op] = true
			p := newPod("p")
			b.start(p)
			time.Sleep(time.Minute)
			first := b.callCount(op)
			require.Less(b, first, 20, op)
			time.Sleep(time.Hour)
			require.InDelta(b, 360, b.callCount(op)-first, 20, "retried every ten seconds")
			b.locked(func() { b.noEffect[op] = false })
			time.Sleep(11 * time.Second)
			require.Equal(b, map[string]string{"main": "running"}, b.states(p.UID))
		})
	}
}

// The back-off for ineffective batches does not add to the back-off for failures.
func TestRetriesAreNotSlowed(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		b.fails["create-sandbox"] = slices.Repeat([]error{errors.New("no bridge")}, 8)
		b.start(newPod("p"))
		time.Sleep(5 * time.Minute)
		require.Equal(b, []int{1, 2, 4, 8, 10, 10, 10, 10}, intervals(b.callTimes("create-sandbox")))
	})
}

// A call that took effect is not repeated if its response is lost (invariant INV-1).
func TestLostReply(t *testing.T) {
	for op, rpc := range map[string]string{"create-sandbox": "RunPodSandbox", "create": "CreateContainer", "start": "StartContainer"} {
		withWorkers(t, func(b *fixture) {
			p := newPod("p")
			b.cri.Inject(fakecri.Fault{RPC: rpc, Mode: fakecri.FailAfter})
			b.start(p)
			time.Sleep(time.Minute)
			require.Equal(b, 1, b.callCount(op), op)
			require.Equal(b, map[string]string{"main": "running"}, b.states(p.UID))
		})
	}
}

// A liveness failure restarts only the container instance that was probed (invariant INV-10).
func TestLivenessFailure(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		c := container("main")
		c.LivenessProbe = newProbe(7)
		p := newPod("p", c)
		queue := b.start(p)
		b.settle()
		id := b.podStatus(p.UID).Containers[0].ID
		queue.PutProbeResults(pod.ProbeResults{ContainerID: "an-older-one", Liveness: pod.Failed})
		b.settle()
		require.Empty(b, b.stopCalls())
		queue.PutProbeResults(pod.ProbeResults{ContainerID: id, Liveness: pod.Failed})
		b.settle()
		require.Equal(b, []string{"main 7s"}, b.stopCalls())
		require.Equal(b, 2, b.callCount("start"))
		require.Contains(b, b.sink.takeEvents(), "Normal Killing main: Container main failed liveness probe, will be restarted")
	})
}

// A dead sandbox is replaced once, with one event.
func TestSandboxGone(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		p := newPod("p")
		queue := b.start(p)
		b.settle()
		b.sink.takeEvents()
		require.NoError(b, b.cri.KillSandbox(b.podStatus(p.UID).Sandboxes[0].ID))
		b.exit(p.UID, "main", 137)
		b.sendStatus(queue, p)
		require.Equal(b, 2, b.callCount("create-sandbox"))
		require.Equal(b, "running", b.states(p.UID)["main"])
		require.Equal(b, 1, b.callCount("stop-sandbox", "sandbox-0"))
		n := 0
		for _, e := range b.sink.takeEvents() {
			if e == "Normal SandboxChanged : Pod sandbox changed, it will be killed and re-created: it is no longer ready." {
				n++
			}
		}
		require.Equal(b, 1, n)
	})
}

// Pods start concurrently.
func TestManyPods(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		b.delay["pull"], b.delay["create-sandbox"], b.delay["start"] = 3*time.Second, 2*time.Second, time.Second
		var uids []types.UID
		for _, name := range []string{"a", "b", "c", "d", "e", "f", "g", "h"} {
			p := newPod(name)
			uids = append(uids, p.UID)
			b.start(p)
		}
		time.Sleep(4100 * time.Millisecond)
		for _, uid := range uids {
			require.Equal(b, map[string]string{"main": "running"}, b.states(uid))
		}
	})
}
