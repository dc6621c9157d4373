package podworkers_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/podworkers"
)

// stopCalls returns the StopContainer calls, each as "container gracePeriod".
func (b *fixture) stopCalls() []string {
	var list []string
	for _, op := range b.ops() {
		if len(op) > 5 && op[:5] == "stop " {
			list = append(list, op[5:])
		}
	}
	return list
}

func TestEffectiveGrace(t *testing.T) {
	for _, c := range []struct {
		name     string
		spec     *int64
		deletion *int64
		request  *int64
		want     string
	}{
		{name: "from the spec", spec: new(int64(12)), want: "main 12s"},
		{name: "a request is shorter", spec: new(int64(12)), request: new(int64(5)), want: "main 5s"},
		{name: "a request is longer than the spec and wins over it", spec: new(int64(12)), request: new(int64(20)), want: "main 20s"},
		{name: "deletionGracePeriodSeconds is shorter than the request", spec: new(int64(12)), deletion: new(int64(6)), request: new(int64(9)), want: "main 6s"},
		{name: "the request is shorter than deletionGracePeriodSeconds", spec: new(int64(12)), deletion: new(int64(9)), request: new(int64(6)), want: "main 6s"},
		{name: "clamped to the minimum", spec: new(int64(30)), request: new(int64(0)), want: "main 2s"},
		{name: "none in the spec", want: "main 30s"},
	} {
		t.Run(c.name, func(t *testing.T) {
			withWorkers(t, func(b *fixture) {
				p := newPod("p")
				p.Spec.TerminationGracePeriodSeconds, p.DeletionGracePeriodSeconds = c.spec, c.deletion
				queue := b.start(p)
				b.settle()
				queue.Add(podworkers.Update{Stop: &pod.StopRequest{GraceSeconds: c.request, Delete: true}})
				b.settle()
				require.Equal(b, []string{c.want}, b.stopCalls())
				require.Len(b, b.sink.finishedPods(), 1)
			})
		})
	}
}

// Only a shorter grace period interrupts a stop in flight, and it does not restart the countdown.
func TestShorterGraceInterruptsStop(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		b.exitDelay["main"] = time.Hour // ignores SIGTERM
		p := newPod("p")
		queue := b.start(p)
		b.settle()
		startedAt := time.Now()
		queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
		time.Sleep(10 * time.Second)
		queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})                               // again
		queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true, GraceSeconds: new(int64(60))}}) // longer: ignored
		b.settle()
		require.Equal(b, []string{"main 30s"}, b.stopCalls())
		queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true, GraceSeconds: new(int64(4))}})
		b.settle()
		require.Equal(b, []string{"main 30s", "main 4s"}, b.stopCalls())
		time.Sleep(5 * time.Second)
		b.settle()
		require.Len(b, b.sink.finishedPods(), 1)
		require.InDelta(b, 15, time.Since(startedAt).Seconds(), 1)
		require.Empty(b, warnings(b.sink.takeEvents()), "a canceled call is not a failure")
	})
}

// The wait for other containers counts against the pod's grace period (invariant INV-5).
func TestGraceIsShared(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		b.exitDelay["main"], b.exitDelay["proxy"] = 25*time.Second, time.Hour
		p := newPod("p")
		proxy := container("proxy")
		always := corev1.ContainerRestartPolicyAlways
		proxy.RestartPolicy = &always
		p.Spec.InitContainers = []corev1.Container{proxy}
		queue := b.start(p)
		b.settle()
		require.Equal(b, map[string]string{"main": "running", "proxy": "running"}, b.states(p.UID))
		startedAt := time.Now()
		queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
		time.Sleep(40 * time.Second)
		require.Equal(b, []string{"main 30s", "proxy 5s"}, b.stopCalls(), "INV-9: the sidecar stops last, with the remaining grace period")
		require.Len(b, b.sink.finishedPods(), 1)
		require.Less(b, b.callTimes("remove-sandbox")[0].Sub(startedAt), 31*time.Second)
	})
}

// A stop request cancels a sandbox creation, pull or start in flight, and nothing starts afterwards (invariant INV-3).
func TestStopCancelsStart(t *testing.T) {
	for _, op := range []string{"create-sandbox", "pull", "create", "start"} {
		t.Run(op, func(t *testing.T) {
			withWorkers(t, func(b *fixture) {
				b.delay[op] = time.Hour
				p := newPod("p")
				queue := b.start(p)
				b.settle()
				require.Equal(b, 1, b.callCount(op))
				startedAt, before := time.Now(), len(b.ops())
				queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
				b.settle()
				require.Less(b, time.Since(startedAt), time.Second)
				require.Equal(b, []types.UID{p.UID}, b.sink.finishedPods())
				for _, later := range b.ops()[before:] {
					require.NotRegexp(b, "^(create|start|pull)", later)
				}
				require.Empty(b, warnings(b.sink.takeEvents()))
			})
		})
	}
}

// Neither an in-place image update nor a status update starts a container in a terminating pod (invariant INV-3).
func TestNoStartAfterStop(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		b.exitDelay["main"] = 20 * time.Second
		p := newPod("p")
		queue := b.start(p)
		b.settle()
		queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
		b.settle()
		before := len(b.ops())
		updated := p.DeepCopy()
		updated.Spec.Containers[0].Image = "main:2"
		queue.Add(podworkers.Update{Pod: updated})
		queue.PutProbeResults(pod.ProbeResults{ContainerID: b.containerID(p.UID, "main"), Liveness: pod.Failed})
		b.sendStatus(queue, p)
		time.Sleep(time.Minute)
		require.Equal(b, []string{"stop-sandbox sandbox-0", "remove main", "remove-sandbox sandbox-0"}, b.ops()[before:])
	})
}

// If StopContainer fails, the worker signals the container itself and escalates to killing it after the grace period.
// Each failure records an event.
func TestStopEscalates(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		broken := pod.Errorf(pod.ClassUnknown, "", "the shim does not answer")
		b.fails["stop main 30s"] = []error{broken}
		b.delay["stop"] = 0
		p := newPod("p")
		p.Spec.TerminationGracePeriodSeconds = new(int64(120))
		queue := b.start(p)
		b.settle()
		b.fails["stop"] = slices.Repeat([]error{broken}, 50)
		queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true}})
		time.Sleep(time.Minute)
		b.settle()
		require.NotZero(b, b.callCount("signal"))
		require.Zero(b, b.callCount("kill"))
		require.Empty(b, b.sink.finishedPods())
		time.Sleep(2 * time.Minute)
		b.settle()
		require.Equal(b, 1, b.callCount("kill"))
		require.Equal(b, []types.UID{p.UID}, b.sink.finishedPods())
		require.Contains(b, b.sink.takeEvents(), "Warning FailedKillPod main: the shim does not answer")
	})
}

// Shutdown completes the batch in flight, starts no other, and leaves the pods running.
func TestShutdownCompletesBatch(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		b.delay["create-sandbox"] = 5 * time.Second
		p := newPod("p")
		b.start(p)
		b.settle()
		startedAt := time.Now()
		b.shutdown()
		require.InDelta(b, 5, time.Since(startedAt).Seconds(), 0.1)
		require.Len(b, b.podStatus(p.UID).Sandboxes, 1)
		require.Zero(b, b.callCount("create"))
		require.Empty(b, b.sink.finishedPods())
		require.EqualValues(b, 0, b.disk.latestState(p.UID).Phase)
		b.restart()
		b.resume(p, b.disk.latestState(p.UID))
		b.settle()
		require.Equal(b, 1, b.callCount("create-sandbox"))
		require.Equal(b, map[string]string{"main": "running"}, b.states(p.UID))
		b.shutdown()
		require.Equal(b, map[string]string{"main": "running"}, b.states(p.UID))
		b.restart()
	})
}

// Shutdown cancels actions that exceed its timeout.
func TestShutdownTimeout(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		b.delay["create-sandbox"], b.delay["pull"] = time.Hour, time.Hour
		for _, name := range []string{"a", "b", "c"} {
			b.start(newPod(name))
		}
		b.settle()
		startedAt := time.Now()
		b.shutdown()
		require.InDelta(b, 10, time.Since(startedAt).Seconds(), 0.1)
		b.restart()
	})
}

// The termination deadline survives an agent restart (invariant INV-5).
func TestShutdownDuringStop(t *testing.T) {
	withWorkers(t, func(b *fixture) {
		b.exitDelay["main"] = time.Hour
		p := newPod("p")
		p.Spec.TerminationGracePeriodSeconds = new(int64(60))
		queue := b.start(p)
		b.settle()
		startedAt := time.Now()
		queue.Add(podworkers.Update{Stop: &pod.StopRequest{Delete: true, Reason: "Evicted"}})
		time.Sleep(5 * time.Second)
		b.shutdown() // takes ten seconds
		rec := b.disk.latestState(p.UID)
		require.Equal(b, "Evicted", rec.Stop.Reason)
		time.Sleep(15 * time.Second)
		b.restart()
		b.resume(p, rec)
		time.Sleep(time.Minute)
		require.Equal(b, []string{"main 1m0s", "main 30s"}, b.stopCalls())
		require.Len(b, b.sink.finishedPods(), 1)
		require.InDelta(b, 60, b.callTimes("stop-sandbox")[0].Sub(startedAt).Seconds(), 1)
	})
}
