package podworkers_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/host/sched"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/podworkers"
)

type countingScheduler struct {
	sched.Real
	goroutines, started atomic.Int64
}

func (s *countingScheduler) Go(f func()) {
	s.goroutines.Add(1)
	s.started.Add(1)
	go func() {
		defer s.goroutines.Add(-1)
		f()
	}()
}

func TestIdleWorkerHasNoGoroutine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, scheduler := newFixture(t, newTestRuntime(t)), &countingScheduler{}
		b.config.Runtime, b.config.Scheduler = b.testRuntime, scheduler
		b.run(func(b *fixture) {
			p := newPod("job")
			p.Spec.RestartPolicy = corev1.RestartPolicyNever
			queue := b.start(p)
			syncs := func(resync func()) int64 {
				b.settle()
				before := b.syncCount.Load()
				resync()
				b.settle()
				require.Zero(b, scheduler.goroutines.Load())
				return b.syncCount.Load() - before
			}
			require.Positive(b, syncs(b.workers.ResyncActive))

			b.exit(p.UID, "main", 0)
			b.sendStatus(queue, p)
			require.Equal(b, corev1.PodSucceeded, b.sink.lastPublished(p.UID).Status.Phase)
			require.Zero(b, syncs(b.workers.ResyncActive))
			require.Positive(b, syncs(b.workers.Resync))

			started := scheduler.started.Load()
			queue.AddRelisted(b.podStatus(p.UID))
			require.Equal(b, started, scheduler.started.Load(), "the relist shows nothing new")
			require.Positive(b, syncs(func() { queue.AddRelisted(podworkers.PodStatus{TakenAt: time.Now()}) }))

			labeled := p.DeepCopy()
			labeled.Labels = map[string]string{"a": "b"}
			syncs(func() { queue.Add(podworkers.Update{Pod: labeled}) })
			require.Same(b, labeled, b.sink.lastPublished(p.UID).Pod)

			syncs(func() { queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}}) })
			require.Zero(b, syncs(b.workers.Resync))
			require.Equal(b, []types.UID{p.UID}, b.sink.finishedPods())
		})
	})
}

func TestUpdateAfterStopIsIgnored(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		p := newPod("web")
		queue := b.start(p)
		b.settle()
		b.workers.Stop(b.Context())
		queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
		b.settle()
		require.Nil(b, b.disk.buffered[p.UID].Stop, "the store may be closed")
		require.Equal(b, map[string]string{"main": "running"}, b.states(p.UID))
	})
}
