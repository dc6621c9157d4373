package agent

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// Flash storage is slow and wears out, and each commit syncs twice. The agent must commit rarely per pod, and never
// while idle.
func TestStateCommitCount(t *testing.T) {
	needs.Long(t)
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		var commits atomic.Int64
		requireCommits := func(limit int64, what string) {
			s.Helper()
			s.advance(5 * time.Minute)
			n := commits.Swap(0)
			s.Logf("%s: %d", what, n)
			require.LessOrEqual(s, n, limit+9, what)
		}
		first, second := newPod("first"), newPod("second")
		s.send("file", first)
		s.advance(5 * time.Minute)
		s.a.store.Observe(func(time.Duration, error) { commits.Add(1) })
		requireCommits(0, "idle")
		s.send("file", first, second)
		requireCommits(2, "pod start")
		probed := newPod("probed")
		probed.Spec.Containers[0].ReadinessProbe = &corev1.Probe{Exec: &corev1.ExecAction{Command: []string{"true"}}, PeriodSeconds: 1}
		s.send("file", first, second, probed)
		requireCommits(2, "pod start with a probe")
		fresh := newPod("fresh")
		fresh.Spec.Containers[0].Image = "example.com/fresh:1"
		s.send("file", first, second, probed, fresh)
		requireCommits(2, "pod start with an image pull")
		require.NoError(s, s.cri.Exit(s.containerID("first", "main"), 1, "Error"))
		requireCommits(3, "container restart")
		s.send("file", first, probed, fresh)
		requireCommits(4, "pod termination")
	})
}

// A slow fsync does not delay pod startup.
func TestSlowDisk(t *testing.T) {
	took := func(flush time.Duration) (took time.Duration) {
		withAgent(t, fakecri.Options{Latency: map[string]time.Duration{"": 50 * time.Millisecond}}, fileSource, func(s *testAgent) {
			s.send("file", newPod("first"))
			s.advance(time.Minute)
			s.a.store.Observe(func(time.Duration, error) { time.Sleep(2 * flush) })
			began := time.Now()
			s.send("file", newPod("first"), newPod("second"))
			s.advance(time.Minute)
			started := s.calls("StartContainer", "second")
			require.Len(s, started, 1)
			took = started[0].Ended.Sub(began)
		})
		return took
	}
	fast := took(0)
	require.InEpsilon(t, fast, took(200*time.Millisecond), 0.05)
}
