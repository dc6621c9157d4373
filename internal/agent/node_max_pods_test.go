package agent

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/runtime/fakecri"
)

// Pods beyond maxPods stay pending with one event, and start in name order as others terminate.
func TestMaxPods(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.reloadWith(maxPods(2))
		s.send("file", newPod("d"), newPod("c"), newPod("b"), newPod("a"))
		require.Equal(s, []string{"a main", "b main"}, s.running())
		pending := s.getPod("c").Status
		require.Equal(s, corev1.PodPending, pending.Phase)
		require.Equal(s, "OutOfpods", pending.Reason)
		require.Equal(s, "the node has reached maxPods (2); it starts when another pod terminates", pending.Message)
		s.advance(time.Minute)
		require.GreaterOrEqual(s, time.Since(s.getPod("c").CreationTimestamp.Time), time.Minute)
		require.Equal(s, 1, s.eventCounts("c")["OutOfpods"])
		w := httptest.NewRecorder()
		s.a.Metrics().ServeHTTP(w, httptest.NewRequestWithContext(s.Context(), http.MethodGet, "/metrics", http.NoBody))
		require.Contains(s, w.Body.String(), `kubelet_admission_rejections_total{reason="OutOfpods"} 2`)
		require.Equal(s, 1, s.eventCounts("d")["OutOfpods"])

		s.send("file", newPod("d"), newPod("c"), newPod("b"))
		s.advance(3 * time.Second)
		require.Equal(s, []string{"b main", "c main"}, s.running())
		require.Equal(s, corev1.PodRunning, s.getPod("c").Status.Phase)
		s.send("file", newPod("c"), newPod("b")) // deletes d
		require.Len(s, s.a.Pods(s.Context()).Items, 2)
		s.send("file", newPod("b"))
		s.advance(3 * time.Second)
		require.Equal(s, []string{"b main"}, s.running())
	})
}

// A replacement pod takes the old pod's place under maxPods, ahead of pending pods.
func TestMaxPodsReplace(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.reloadWith(maxPods(1))
		b := newPod("b")
		s.send("file", b)
		s.send("file", newPod("a"), editedPod(b, func(p *corev1.Pod) { p.Spec.Containers[0].Env = []corev1.EnvVar{{Name: "A", Value: "b"}} }))
		s.advance(10 * time.Second)
		require.Equal(s, []string{"b main"}, s.running())
		require.NotEmpty(s, s.getPod("b").Spec.Containers[0].Env)
		require.Equal(s, "OutOfpods", s.getPod("a").Status.Reason)
	})
}

// Raising maxPods admits pods immediately. Lowering it terminates none, even after an agent restart.
func TestMaxPodsChanged(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		pods := []*corev1.Pod{newPod("a"), newPod("b"), newPod("c")}
		s.reloadWith(maxPods(1))
		s.send("file", pods...)
		require.Equal(s, []string{"a main"}, s.running())
		s.reloadWith(maxPods(3))
		require.Equal(s, []string{"a main", "b main", "c main"}, s.running())
		s.reloadWith(maxPods(1))
		s.advance(time.Minute)
		require.Len(s, s.running(), 3)
		s.restart()
		s.send("file", append(pods, newPod("d"))...)
		s.advance(time.Minute)
		require.Equal(s, []string{"a main", "b main", "c main"}, s.running())
		require.Empty(s, s.stopTimeouts(""))
		require.Equal(s, "OutOfpods", s.getPod("d").Status.Reason)
	})
}

// A finished pod does not count toward maxPods.
func TestMaxPodsFinished(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.reloadWith(maxPods(1))
		job := newPod("a")
		job.Spec.RestartPolicy = corev1.RestartPolicyNever
		job.Spec.Containers[0].Command = []string{"sh", "-c", "sleep 20"}
		s.send("file", job, newPod("b"))
		require.Equal(s, []string{"a main"}, s.running())
		s.advance(time.Minute)
		require.Equal(s, corev1.PodSucceeded, s.getPod("a").Status.Phase)
		require.Equal(s, []string{"b main"}, s.running())
	})
}
