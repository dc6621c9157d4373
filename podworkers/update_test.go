package podworkers

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/host/sched"
	"nodelet.dev/nodelet/internal/pod"
)

func newQueue() *updateQueue { return &updateQueue{wakeup: sched.Real{}.NewSignal()} }

// The queue keeps the latest value of each field and coalesces wake-ups.
func TestUpdateQueue(t *testing.T) {
	m := newQueue()
	require.Empty(t, m.wakeup)
	first, second := &corev1.Pod{}, &corev1.Pod{}
	m.add(Update{Pod: first})
	m.add(Update{Pod: second})
	now := time.Now()
	m.add(Update{Status: &PodStatus{TakenAt: now}})
	m.add(Update{Status: &PodStatus{TakenAt: now.Add(-time.Second)}})
	m.PutProbeResults(pod.ProbeResults{ContainerID: "a1", Readiness: pod.Passed})
	m.PutProbeResults(pod.ProbeResults{ContainerID: "b1", Readiness: pod.Passed})
	m.PutProbeResults(pod.ProbeResults{ContainerID: "b1", Liveness: pod.Failed})
	m.PutProbeResults(pod.ProbeResults{ContainerID: "a1", Readiness: pod.Failed})
	m.add(Update{})
	require.Len(t, m.wakeup, 1)
	got := m.take()
	require.Same(t, second, got.update.Pod)
	require.Equal(t, now, got.update.Status.TakenAt)
	require.Equal(t, map[string]pod.ProbeResults{
		"a1": {ContainerID: "a1", Readiness: pod.Failed}, "b1": {ContainerID: "b1", Readiness: pod.Passed, Liveness: pod.Failed},
	}, got.probeResults, "the latest result of each probe kind is kept")
	require.Nil(t, got.update.Stop)
	require.Equal(t, pendingWork{}, m.take())
}

// Pending stop requests are merged into the strictest one.
func TestUpdateQueueMergesStops(t *testing.T) {
	short, long := int64(3), int64(30)
	m := newQueue()
	m.add(Update{Stop: &pod.StopRequest{GraceSeconds: &long, Delete: true}})
	m.add(Update{Stop: &pod.StopRequest{Reason: "Evicted"}})
	m.add(Update{Stop: &pod.StopRequest{GraceSeconds: &short, Reason: "Preempted"}})
	m.add(Update{Stop: &pod.StopRequest{GraceSeconds: &long}})
	require.Equal(t, &pod.StopRequest{GraceSeconds: &short, Delete: true, Reason: "Evicted"}, m.take().update.Stop)
	m.add(Update{Stop: &pod.StopRequest{}})
	require.Equal(t, &pod.StopRequest{}, m.take().update.Stop)
}
