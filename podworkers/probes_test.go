package podworkers_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/podworkers"
)

func probed(name string) corev1.Container {
	c := container(name)
	c.StartupProbe, c.LivenessProbe, c.ReadinessProbe = newProbe(5), newProbe(5), newProbe(5)
	return c
}

func ready(b *fixture, p *corev1.Pod, name string) bool {
	b.Helper()
	for _, s := range b.sink.lastPublished(p.UID).Status.ContainerStatuses {
		if s.Name == name {
			return s.Ready
		}
	}
	b.Fatalf("no container %s", name)
	return false
}

// TestProbeLifecycle checks which probes run from container start to pod termination.
func TestProbeLifecycle(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		p := newPod("p", probed("main"))
		queue := b.start(p)
		b.settle()
		require.Equal(b, []string{"Startup main none"}, b.prober.takeCalls(p.UID))
		first := b.podStatus(p.UID).Containers[0].ID
		queue.PutProbeResults(pod.ProbeResults{ContainerID: first, Startup: pod.Passed})
		b.settle()
		require.Equal(b, []string{"Liveness main none, Readiness main none"}, b.prober.takeCalls(p.UID))
		require.False(b, ready(b, p, "main"))
		queue.PutProbeResults(pod.ProbeResults{ContainerID: first, Readiness: pod.Passed})
		b.settle()
		require.True(b, ready(b, p, "main"))
		require.Empty(b, b.prober.takeCalls(p.UID), "the probes keep running")

		queue.PutProbeResults(pod.ProbeResults{ContainerID: first, Liveness: pod.Failed})
		b.settle()
		require.Equal(b, []string{"Readiness main passed", "", "Startup main none"}, b.prober.takeCalls(p.UID),
			"the targets during the stop, after the exit and after the restart")
		second := b.podStatus(p.UID).Containers[0].ID
		require.NotEqual(b, first, second)
		queue.PutProbeResults(pod.ProbeResults{ContainerID: first, Startup: pod.Passed, Readiness: pod.Passed})
		b.settle()
		require.False(b, ready(b, p, "main"), "INV-10: results for the previous container are ignored")

		queue.PutProbeResults(pod.ProbeResults{ContainerID: second, Startup: pod.Passed, Readiness: pod.Passed})
		b.settle()
		b.prober.takeCalls(p.UID)
		b.exitDelay["main"] = 20 * time.Second
		queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
		b.settle()
		require.Equal(b, []string{"Readiness main passed"}, b.prober.takeCalls(p.UID))
		queue.PutProbeResults(pod.ProbeResults{ContainerID: second, Readiness: pod.Failed})
		b.settle()
		require.False(b, ready(b, p, "main"), "readiness is reported during the stop")
		time.Sleep(time.Minute)
		require.Equal(b, []string{""}, b.prober.takeCalls(p.UID))
	})
}

// A slow stop does not delay the probe results of another container.
func TestProbeResultDuringStop(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		p := newPod("p", probed("main"), container("side"))
		queue := b.start(p)
		b.settle()
		id := map[string]string{}
		for _, c := range b.podStatus(p.UID).Containers {
			id[c.Name] = c.ID
		}
		b.exitDelay["side"] = 25 * time.Second
		updated := p.DeepCopy()
		updated.Spec.Containers[1].Image = "side:2"
		queue.Add(podworkers.Update{Pod: updated})
		b.settle()
		require.Equal(b, []string{"side 30s"}, b.stopCalls())
		b.prober.takeCalls(p.UID)
		queue.PutProbeResults(pod.ProbeResults{ContainerID: id["main"], Startup: pod.Passed})
		b.settle()
		require.Equal(b, []string{"Liveness main none, Readiness main none"}, b.prober.takeCalls(p.UID))
		queue.PutProbeResults(pod.ProbeResults{ContainerID: id["main"], Readiness: pod.Passed})
		b.settle()
		require.True(b, ready(b, p, "main"))
		require.Equal(b, pod.Passed, b.disk.latestState(p.UID).Containers["main"].Probed.Readiness, "the result is stored immediately")
		time.Sleep(time.Minute)
	})
}

// Probe results survive an agent restart: readiness is unchanged from the first report, and the startup probe is not
// repeated (invariant INV-10).
func TestProbeResultsSurviveRestart(t *testing.T) {
	for _, readiness := range []pod.ProbeResult{pod.Passed, pod.Failed, pod.NoResult} {
		t.Run(readiness.String(), func(t *testing.T) {
			withWorkers(t, func(b *fixture) {
				p := newPod("p", probed("main"))
				queue := b.start(p)
				b.settle()
				id := b.podStatus(p.UID).Containers[0].ID
				queue.PutProbeResults(pod.ProbeResults{ContainerID: id, Startup: pod.Passed, Readiness: readiness})
				b.settle()
				b.shutdown()
				b.prober.takeCalls(p.UID)
				rec := b.disk.latestState(p.UID)
				b.restart()
				b.resume(p, rec)
				b.settle()
				require.Equal(b, []string{"Liveness main none inherited, Readiness main " + readiness.String() + " inherited"}, b.prober.takeCalls(p.UID))
				require.Equal(b, readiness == pod.Passed, ready(b, p, "main"))
				require.True(b, *b.sink.lastPublished(p.UID).Status.ContainerStatuses[0].Started)
			})
		})
	}
}

// Probe results are published only once they are flushed, so that a crash cannot revert them (invariant INV-10). A full disk does
// not block publishing.
func TestProbeResultsPublishedAfterFlush(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		p := newPod("p", probed("main"), container("side"))
		queue := b.start(p)
		b.settle()
		id := map[string]string{}
		for _, c := range b.podStatus(p.UID).Containers {
			id[c.Name] = c.ID
		}
		queue.PutProbeResults(pod.ProbeResults{ContainerID: id["main"], Startup: pod.Passed})
		b.settle()
		b.disk.setFlushDelay(time.Second)
		queue.PutProbeResults(pod.ProbeResults{ContainerID: id["main"], Readiness: pod.Passed})
		b.settle()
		require.False(b, ready(b, p, "main"), "the flush is in flight")
		time.Sleep(time.Second)
		b.settle()
		require.True(b, ready(b, p, "main"))

		// The same holds during a batch, whether or not the batch has its own flush in flight.
		b.exitDelay["side"] = 25 * time.Second
		updated := p.DeepCopy()
		updated.Spec.Containers[1].Image = "side:2"
		queue.Add(podworkers.Update{Pod: updated})
		time.Sleep(500 * time.Millisecond)
		queue.PutProbeResults(pod.ProbeResults{ContainerID: id["main"], Readiness: pod.Failed})
		time.Sleep(time.Second)
		require.True(b, ready(b, p, "main"))
		time.Sleep(2 * time.Second)
		b.settle()
		require.False(b, ready(b, p, "main"))
		require.Equal(b, pod.Failed, b.disk.latestState(p.UID).Containers["main"].Probed.Readiness)
		time.Sleep(time.Minute)
		require.Equal(b, pod.Failed, b.disk.latestState(p.UID).Containers["main"].Probed.Readiness, "an older record must not overwrite it")

		b.disk.setFlushDelay(0)
		b.disk.setFull(true)
		queue.PutProbeResults(pod.ProbeResults{ContainerID: id["main"], Readiness: pod.Passed})
		b.settle()
		require.True(b, ready(b, p, "main"), "a full disk must not block readiness")
		b.disk.setFull(false)
		time.Sleep(time.Minute)
	})
}

func TestProbesUseNewNodeIPDuringSlowAction(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		var ip atomic.Pointer[string]
		ip.Store(new("192.0.2.1"))
		b.shutdown()
		b.config.HostIPs = func() []string { return []string{*ip.Load()} }
		b.restart()
		p := newPod("p", container("main"), container("db"))
		p.Spec.HostNetwork, p.Spec.Containers[0].LivenessProbe = true, &corev1.Probe{}
		queue := b.start(p)
		b.settle()
		b.delay["start"] = 30 * time.Second
		b.exit(p.UID, "db", 1)
		b.sendStatus(queue, p)
		require.Equal(b, "created", b.states(p.UID)["db"])

		ip.Store(new("192.0.2.2"))
		b.workers.Resync()
		b.settle()
		calls := b.prober.calls[p.UID]
		require.Equal(b, "192.0.2.2", calls[len(calls)-1][0].IP)
		require.Equal(b, "192.0.2.2", b.sink.lastPublished(p.UID).Status.PodIP)
	})
}
