package podworkers_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/podworkers"
)

// Decisions that cannot be recovered from the runtime are flushed before the worker acts on them.
func TestDecisionIsFlushedBeforeAction(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		p := newPod("p")
		queue := b.start(p)
		b.settle()
		b.disk.setFlushDelay(3 * time.Second)
		startedAt := time.Now()
		queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
		time.Sleep(2 * time.Second)
		require.Empty(b, b.stopCalls())
		time.Sleep(2 * time.Second)
		require.Equal(b, 3*time.Second, b.callTimes("stop", "main 27s")[0].Sub(startedAt))
		require.NotNil(b, b.disk.flushedState(p.UID).Stop)
		require.Equal(b, pod.PhaseTerminating, b.disk.flushedState(p.UID).Phase)
	})
	withWorkers(t, func(b *fixture) { // an exit is flushed before the replacement starts, but creating it need not wait
		p := newPod("p")
		queue := b.start(p)
		b.settle()
		b.disk.setFlushDelay(3 * time.Second)
		exitedAt := time.Now()
		b.exit(p.UID, "main", 4)
		b.sendStatus(queue, p)
		time.Sleep(5 * time.Second)
		require.InDelta(b, 0, b.callTimes("create")[1].Sub(exitedAt).Seconds(), 0.1)
		require.InDelta(b, 3, b.callTimes("start")[1].Sub(exitedAt).Seconds(), 0.1)
		require.EqualValues(b, 4, b.disk.flushedState(p.UID).Containers["main"].Exit.ExitCode)
	})
}

// Recoverable state is buffered, but starting a pod neither triggers nor waits for a flush.
func TestStartDoesNotWaitForFlush(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		b.disk.setFlushDelay(time.Minute)
		p := newPod("p")
		b.start(p)
		b.settle()
		require.Equal(b, map[string]string{"main": "running"}, b.states(p.UID))
		time.Sleep(3 * time.Minute)
		require.Zero(b, b.disk.flushCount())
		require.EqualValues(b, 1, b.disk.latestState(p.UID).Containers["main"].Attempts)
	})
}

// A pod that exists only in the store is flushed before its containers start. The preceding steps do not wait.
func TestCheckpointBeforeStart(t *testing.T) {
	clusterPod := newPod("p")
	clusterPod.Annotations = map[string]string{pod.SourceAnnotation: pod.ClusterSource}
	withSidecar := newPod("p")
	withSidecar.Spec.Containers = append(withSidecar.Spec.Containers, injected("mesh", "info"))
	for _, p := range []*corev1.Pod{clusterPod, withSidecar} {
		withWorkers(t, func(b *fixture) {
			b.disk.setFlushDelay(3 * time.Second)
			started := time.Now()
			queue := b.start(p)
			time.Sleep(time.Minute)
			require.InDelta(b, 0, b.callTimes("create")[0].Sub(started).Seconds(), 0.1)
			require.InDelta(b, 3, b.callTimes("start")[0].Sub(started).Seconds(), 0.1)
			written := b.disk.flushCount()
			for range 5 {
				queue.Add(podworkers.Update{})
				b.settle()
			}
			require.Equal(b, written, b.disk.flushCount(), "unchanged syncs must not flush again")

			next := p.DeepCopy()
			next.Spec.Containers[0].Image = "main:2"
			changed := time.Now()
			queue.Add(podworkers.Update{Pod: next})
			time.Sleep(time.Minute)
			require.GreaterOrEqual(b, b.callTimes("stop")[0].Sub(changed), 3*time.Second)
		})
	}
}

// With two flushes in flight, each blocks only its own action.
func TestConcurrentFlushes(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		p := newPod("p")
		queue := b.start(p)
		b.settle()
		b.disk.setFlushDelay(10 * time.Second)
		b.exit(p.UID, "main", 1)
		b.sendStatus(queue, p)
		b.settle() // the exit is being flushed
		queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true, GraceSeconds: new(int64(5))}})
		b.settle()
		require.Equal(b, 1, b.callCount("start"))
		time.Sleep(time.Minute)
		require.Len(b, b.sink.finishedPods(), 1)
		require.NotNil(b, b.disk.flushedState(p.UID).Stop, "the latest record wins")
	})
}

// A container is not restarted while its exit cannot be stored. The flush is retried every few seconds until there is
// space.
func TestFullDiskBlocksRestarts(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		p := newPod("p")
		queue := b.start(p)
		b.settle()
		b.disk.setFull(true)
		b.exit(p.UID, "main", 1)
		b.sendStatus(queue, p)
		before := b.disk.flushCount()
		time.Sleep(10 * time.Minute)
		require.Equal(b, 1, b.callCount("start"))
		require.InDelta(b, 120, b.disk.flushCount()-before, 5, "the flush is retried every five seconds")
		for range 50 {
			queue.Add(podworkers.Update{})
			b.settle()
		}
		require.LessOrEqual(b, b.disk.flushCount()-before, 126, "updates do not shorten the retry delay")
		require.Equal(b, 1, b.callCount("start"))
		require.LessOrEqual(b, b.callCount("create"), 2, "the replacement is created only once")
		b.disk.setFull(false)
		time.Sleep(6 * time.Second)
		require.Equal(b, 2, b.callCount("start"))
		require.Equal(b, 2, b.callCount("create"))
		require.Equal(b, "running", b.states(p.UID)["main"])
		require.NotNil(b, b.disk.latestState(p.UID).Containers["main"].Exit)
	})
}

// A full disk does not block termination.
func TestFullDiskAllowsTermination(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		p := newPod("p")
		queue := b.start(p)
		b.settle()
		b.disk.setFull(true)
		queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
		b.settle()
		require.Equal(b, []string{"main 30s"}, b.stopCalls())
		require.Len(b, b.sink.finishedPods(), 1)
	})
}

// Termination begins with an inspection, which must not wait for a flush that keeps failing.
func TestFullDiskAllowsTerminationAfterFailedFlush(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		p := newPod("p")
		other := p.Spec.Containers[0]
		other.Name = "other"
		p.Spec.Containers = append(p.Spec.Containers, other)
		queue := b.start(p)
		b.settle()
		b.disk.setFull(true)
		b.exit(p.UID, "other", 1)
		b.sendStatus(queue, p)
		time.Sleep(time.Minute)
		starts := b.callCount("start")
		queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
		b.settle()
		require.Equal(b, []string{"main 30s"}, b.stopCalls())
		require.Len(b, b.sink.finishedPods(), 1)
		require.Equal(b, starts, b.callCount("start"))
	})
}

// An idle worker with an unflushed decision does not spin on a full disk.
func TestFullDiskWhileIdle(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		p := newPod("p")
		p.Spec.RestartPolicy = "Never"
		queue := b.start(p)
		b.settle()
		b.disk.setFull(true)
		b.exit(p.UID, "main", 1)
		b.sendStatus(queue, p)
		b.settle()
		calls, writes := b.totalCalls(), b.disk.flushCount()
		time.Sleep(10 * time.Minute)
		require.Equal(b, calls, b.totalCalls())
		require.InDelta(b, 120, b.disk.flushCount()-writes, 5)
		b.disk.setFull(false)
		time.Sleep(10 * time.Second)
		writes = b.disk.flushCount()
		time.Sleep(time.Hour)
		require.Equal(b, writes, b.disk.flushCount())
		require.NotNil(b, b.disk.flushedState(p.UID).Containers["main"].Exit)
	})
}

// A worker finishes only after its last flush, so that no write follows the pod's removal.
func TestFinishedWaitsForTheDisk(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		p := newPod("p")
		queue := b.start(p)
		b.settle()
		b.disk.setFlushDelay(5 * time.Second)
		queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
		deadline := time.Now().Add(5 * time.Minute)
		for len(b.sink.finishedPods()) == 0 && time.Now().Before(deadline) {
			time.Sleep(100 * time.Millisecond)
		}
		require.Len(b, b.sink.finishedPods(), 1)
		writes := slices.Clone(b.disk.writes)
		for _, at := range writes {
			require.GreaterOrEqual(b, time.Since(at), 4900*time.Millisecond)
		}
		time.Sleep(time.Minute)
		require.Equal(b, len(writes), b.disk.flushCount())
	})
}

// Shutdown stores the results of the last batch.
func TestShutdownStoresResults(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		b.delay["start"] = 4 * time.Second
		p := newPod("p")
		p.Spec.RestartPolicy = "Never"
		b.crashes["main"] = 5
		b.start(p)
		b.settle()
		b.shutdown()
		rec := b.disk.latestState(p.UID)
		require.EqualValues(b, 1, rec.Containers["main"].Attempts)
		b.restart()
		b.resume(p, rec)
		b.settle()
		require.Equal(b, 1, b.callCount("start"), "INV-7: the container must not run again")
	})
}

func TestStopStoresThePendingUpdate(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		b.delay["start"] = 4 * time.Second
		p := newPod("p")
		queue := b.start(p)
		b.settle()
		go func() {
			time.Sleep(time.Second)
			queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
		}()
		b.shutdown()
		require.NotNil(b, b.disk.latestState(p.UID).Stop)
	})
}

// INV-42: a flush writes the latest buffered pod state, so a sync during the flush must not revert the decision.
func TestSyncDuringFlushKeepsDecision(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		p := newPod("p")
		queue := b.start(p)
		b.settle()
		b.disk.setFlushDelay(5 * time.Second)
		updated := p.DeepCopy()
		updated.Spec.Containers[0].Image = "main:2"
		queue.Add(podworkers.Update{Pod: updated})
		b.settle()
		replacing := b.disk.latestState(p.UID).Containers["main"].Replacing
		require.NotEmpty(b, replacing)

		b.locked(func() { b.delay["inspect"] = time.Second })
		queue.AddRelisted(podworkers.PodStatus{TakenAt: time.Now()}) // invalidates the cached status
		b.settle()
		require.Equal(b, replacing, b.disk.latestState(p.UID).Containers["main"].Replacing)
	})
}
