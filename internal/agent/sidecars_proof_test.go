package agent

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// withCrashingSidecar starts rolling out a sidecar that crashes before it becomes available. Pod a is updated, and b is
// not yet.
func withCrashingSidecar(t *testing.T, spec func(image string) string, test func(s *testAgent, deliver func(image string, pods ...string))) {
	t.Helper()
	late := func(_ context.Context, p *fakecri.Process) int { p.Sleep(8 * time.Second); return 1 }
	withAgent(t, fakecri.Options{Programs: map[string]fakecri.Program{"log:bad": late}}, fileSource, func(s *testAgent) {
		deliver := func(image string, names ...string) {
			var pods []*corev1.Pod
			for _, name := range names {
				pods = append(pods, selectedPod(name))
			}
			s.sendWithSets([]*kruise.SidecarSet{s.newSidecarSet("logs", spec(image), `nodelet.dev/min-ready-seconds: "12"`)}, pods...)
		}
		deliver("log:1", "a", "b")
		s.advance(time.Minute)
		deliver("log:bad", "a", "b")
		s.advance(2 * time.Second)
		require.Contains(s, s.images("a"), "=log:bad")
		test(s, deliver)
	})
}

func TestRuntimeOutageProvesNoSidecar(t *testing.T) {
	withCrashingSidecar(t, coldSet, func(s *testAgent, _ func(string, ...string)) {
		s.cri.Crash()
		s.advance(time.Minute)
		require.NoError(s, s.cri.Resume())
		s.advance(time.Minute)
		require.Empty(s, s.eventsWithReason("b", "SidecarUpdate"))
		require.Equal(s, "log=log:1 main=app:1", s.images("b"))
	})
}

func TestFailedSidecarRevisionOutlivesItsPod(t *testing.T) {
	withCrashingSidecar(t, coldSet, func(s *testAgent, deliver func(string, ...string)) {
		s.advance(11 * time.Minute)
		for _, pods := range [][]string{{"b", "c"}, {"b", "c", "d"}} {
			deliver("log:bad", pods...)
			s.advance(time.Minute)
			for _, name := range pods {
				require.Equal(s, "log=log:1 main=app:1", s.images(name), name)
			}
			s.restart()
		}
		deliver("log:2", "b")
		s.advance(time.Minute)
		require.Equal(s, "log=log:2 main=app:1", s.images("b"))
	})
}

// The first restart has no back-off, so the new hot-upgrade container might never be reported as unready.
func TestQuickRestartProvesNoHotUpgrade(t *testing.T) {
	withCrashingSidecar(t, hotSet, func(s *testAgent, _ func(string, ...string)) {
		s.advance(5 * time.Minute)
		require.Contains(s, s.images("a"), "=log:1", "the old container keeps serving")
		require.Empty(s, s.eventsWithReason("b", "SidecarUpdate"))
	})
}
