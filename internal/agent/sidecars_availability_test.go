package agent

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// withCrashingSidecar starts rolling out a sidecar that crashes before it becomes available. Pod a is updated, and b is
// not yet.
func withCrashingSidecar(t *testing.T, spec func(image string) string, test func(s *testAgent, apply func(image string, pods ...string))) {
	t.Helper()
	delayedCrash := func(_ context.Context, p *fakecri.Process) int { p.Sleep(8 * time.Second); return 1 }
	withAgent(t, fakecri.Options{Programs: map[string]fakecri.Program{"log:bad": delayedCrash}}, fileSource, func(s *testAgent) {
		apply := func(image string, names ...string) {
			var pods []*corev1.Pod
			for _, name := range names {
				pods = append(pods, selectedPod(name))
			}
			s.sendWithSidecarSets([]*kruise.SidecarSet{s.newSidecarSet("logs", spec(image), `nodelet.dev/min-ready-seconds: "12"`)}, pods...)
		}
		apply("log:1", "a", "b")
		s.advance(time.Minute)
		apply("log:bad", "a", "b")
		s.advance(2 * time.Second)
		require.Contains(s, s.images("a"), "=log:bad")
		test(s, apply)
	})
}

func TestRuntimeOutageDoesNotMakeSidecarAvailable(t *testing.T) {
	withCrashingSidecar(t, coldUpgradeSpec, func(s *testAgent, _ func(string, ...string)) {
		s.cri.Crash()
		s.advance(time.Minute)
		require.NoError(s, s.cri.Resume())
		s.advance(time.Minute)
		require.Empty(s, s.eventsWithReason("b", "SidecarUpdate"))
		require.Equal(s, "log=log:1 main=app:1", s.images("b"))
	})
}

func TestFailedSidecarRevisionStaysBlockedAfterPodDeletion(t *testing.T) {
	needs.Long(t)
	withCrashingSidecar(t, coldUpgradeSpec, func(s *testAgent, apply func(string, ...string)) {
		s.advance(11 * time.Minute)
		for _, pods := range [][]string{{"b", "c"}, {"b", "c", "d"}} {
			apply("log:bad", pods...)
			s.advance(time.Minute)
			for _, name := range pods {
				require.Equal(s, "log=log:1 main=app:1", s.images(name), name)
			}
			s.restart()
		}
		apply("log:2", "b")
		s.advance(time.Minute)
		require.Equal(s, "log=log:2 main=app:1", s.images("b"))
	})
}

// The first restart has no back-off, so the new hot-upgrade container might never be reported as unready.
func TestQuickRestartDoesNotCompleteHotUpgrade(t *testing.T) {
	needs.Long(t)
	withCrashingSidecar(t, hotUpgradeSpec, func(s *testAgent, _ func(string, ...string)) {
		s.advance(5 * time.Minute)
		require.Contains(s, s.images("a"), "=log:1", "the old container keeps serving")
		require.Empty(s, s.eventsWithReason("b", "SidecarUpdate"))
	})
}
