package podmanager

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

func queueWithRunning(t *testing.T, running ...*corev1.Pod) *queue {
	t.Helper()
	n, from, pods := testNode(t), newSources(testAgenda(), nil), tableOf(running...)
	q := newQueue(n, from, pods, newSuspensions(pods), &injector{n, noControllers{}})
	q.controllers = noControllers{}
	return q
}

func enqueue(q *queue, pods ...*corev1.Pod) {
	for _, p := range pods {
		q.pods.entry(pod.ScopedKey(p)).setDesired(p)
		q.add(pod.ScopedKey(p))
	}
}

// admitRound runs one round without starting any pod.
func admitRound(q *queue) (admitted bool, effects string) {
	var all []Effect
	for _, c := range q.nextRound() {
		in, out := q.admit(c, q.pods.admittedPods(), t0)
		admitted, all = admitted || in != nil, append(all, out...)
	}
	return admitted, summary(all)
}

func TestQueueOrdersByPriorityThenRankThenArrival(t *testing.T) {
	q := queueWithRunning(t, testPod("stopped"))
	q.suspensions.stop(podKey("stopped"), Stopped{})
	enqueue(q, testPod("old"))
	q.nextRound()
	enqueue(q, testPod("new"), testPod("successor"), testPod("vital", critical))
	q.prioritizeReplacement(podKey("successor"))
	var order []string
	for _, c := range q.nextRound() {
		order = append(order, c.key.Name)
	}
	require.Equal(t, []string{"vital", "successor", "stopped", "old", "new"}, order)
}

func TestQueueDecidesOnNewPod(t *testing.T) {
	for name, tt := range map[string]struct {
		pod           *corev1.Pod
		admitted      bool
		first, second string
	}{
		"admits one that fits":                          {testPod("web"), true, "", ""},
		"keeps a local pod pending and reports it once": {testPod("web", withCPU("2")), false, "Pending, CountRejection, event OutOfcpu", "Pending"},
		"fails a cluster pod":                           {testPod("web", withCPU("2"), fromCluster), false, "CountRejection, Reject, event OutOfcpu", ""},
		"preempts for a critical pod":                   {testPod("web", withCPU("2"), critical), false, "Pending, CountRejection, event OutOfcpu, event Preempting, suspend other Preempting", "Pending"},
	} {
		t.Run(name, func(t *testing.T) {
			q := queueWithRunning(t, testPod("other"))
			enqueue(q, tt.pod)
			admitted, effects := admitRound(q)
			require.Equal(t, tt.admitted, admitted)
			require.Equal(t, tt.first, effects)
			_, effects = admitRound(q)
			require.Equal(t, tt.second, effects)
		})
	}
}

func TestQueueResumesStoppedPodOnlyIfItFits(t *testing.T) {
	q := queueWithRunning(t, testPod("web"), testPod("other", withCPU("2")))
	q.suspensions.stop(podKey("web"), Stopped{})
	reportSuspended(q.pods.Instances["web"])
	require.Empty(t, q.suspensions.resume(podKey("web")))
	_, effects := admitRound(q)
	require.Equal(t, "event OutOfcpu, suspend web OutOfcpu", effects)

	reportFailed(q.pods.Instances["other"])
	admitted, effects := admitRound(q)
	require.True(t, admitted)
	require.Equal(t, "event Resumed, resume web", effects)
}

func TestQueueDecidesOnResize(t *testing.T) {
	for name, tt := range map[string]struct{ desired, allocated, effects string }{
		"admits a resize that fits":      {"1500m", "1500m", "Save, resize, StatusUpdate"},
		"defers if resources are in use": {"2", "1", "event ResizeDeferred, resize, StatusUpdate"},
		"refuses more than the node has": {"3", "1", "event ResizeInfeasible, resize, StatusUpdate"},
	} {
		t.Run(name, func(t *testing.T) {
			q := queueWithRunning(t, testPod("web"), testPod("other", withCPU("500m")))
			c := q.pods.Instances["web"]
			c.applyPodUpdate(testPod("web", withCPU(tt.desired)), t0)
			require.Equal(t, tt.effects, summary(q.admitResizes()))
			require.Equal(t, tt.allocated, c.Pod.Spec.Containers[0].Resources.Requests.Cpu().String())
			require.Empty(t, q.admitResizes(), "effects are not repeated")
		})
	}
}

func TestQueueWaitsForPreemptedClusterPod(t *testing.T) {
	q := queueWithRunning(t, testPod("victim", fromCluster))
	dns := testPod("dns", withCPU("2"), critical)
	enqueue(q, dns)
	_, effects := admitRound(q)
	require.Contains(t, effects, "event Preempting, terminate")

	t.Run("while it terminates", func(t *testing.T) {
		_, effects := admitRound(q)
		require.Equal(t, "Pending", effects)
	})
	t.Run("after the critical pod took its resources", func(t *testing.T) {
		reportFailed(q.pods.Instances["victim"])
		q.pods.add(pod.Instance{Submitted: dns, Pod: dns}, asActive, t0)
		admitted, effects := admitRound(q)
		require.False(t, admitted)
		require.Empty(t, effects)
	})
}
