package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/runtime/fakecri"
)

// withReadiness runs a test with a function that returns the node's problems as an update of the Node finds them.
func withReadiness(t *testing.T, test func(s *testAgent, r *nodeReadiness, problems func() []string)) {
	t.Helper()
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		r := &nodeReadiness{}
		test(s, r, func() []string { return r.problems(s.Context(), s.a.api, time.Now()) })
	})
}

func TestNodeStaysReadyDuringShortRuntimeOutages(t *testing.T) {
	withReadiness(t, func(s *testAgent, _ *nodeReadiness, problems func() []string) {
		require.Empty(s, problems())
		for range 2 { // each outage has its own grace period
			s.cri.Crash()
			for range 30 {
				require.Empty(s, problems())
				s.advance(time.Second)
			}
			require.Error(s, s.check("runtime"), "/readyz reports the outage")
			require.NoError(s, s.cri.Resume())
			for range 10 {
				require.Empty(s, problems())
				s.advance(time.Second)
			}
		}
	})
}

func TestNodeIsNotReadyAfterLongRuntimeOutage(t *testing.T) {
	withReadiness(t, func(s *testAgent, r *nodeReadiness, problems func() []string) {
		require.Empty(s, problems())
		s.cri.Crash()
		require.Empty(s, problems())
		require.InDelta(s, 34, time.Until(r.graceEnd()).Seconds(), 1)
		s.advance(time.Until(r.graceEnd()))
		require.NotEmpty(s, problems())
		require.Zero(s, r.graceEnd())
		require.Contains(s, problems()[0], "waiting for the container runtime")
		require.NoError(s, s.cri.Resume())
		s.advance(5 * time.Second)
		require.Empty(s, problems())
	})
}

func TestRuntimeGracePeriodHidesNothingElse(t *testing.T) {
	t.Run("never ready", func(t *testing.T) {
		withReadiness(t, func(s *testAgent, _ *nodeReadiness, problems func() []string) {
			s.cri.Crash()
			require.NotEmpty(s, problems())
		})
	})
	t.Run("drained", func(t *testing.T) {
		withReadiness(t, func(s *testAgent, _ *nodeReadiness, problems func() []string) {
			require.Empty(s, problems())
			s.cri.Crash()
			require.NoError(s, s.a.Drain(s.Context()))
			require.NotEmpty(s, problems())
		})
	})
}

// The packages of nodelet and containerd are often upgraded together.
func TestNodeStaysReadyWhenAgentRestartsDuringOutage(t *testing.T) {
	for name, c := range map[string]struct {
		bootID     string
		status     corev1.ConditionStatus
		staysReady bool
	}{
		"ready":                    {"this", corev1.ConditionTrue, true},
		"not ready":                {"this", corev1.ConditionFalse, false},
		"ready in an earlier boot": {"earlier", corev1.ConditionTrue, false},
	} {
		t.Run(name, func(t *testing.T) {
			withReadiness(t, func(s *testAgent, r *nodeReadiness, problems func() []string) {
				s.stop()
				s.cri.Crash()
				s.start()
				r.inherit(&corev1.Node{Status: corev1.NodeStatus{
					NodeInfo:   corev1.NodeSystemInfo{BootID: c.bootID},
					Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: c.status}},
				}}, "this")
				require.Error(s, s.check("pleg"))
				require.Equal(s, c.staysReady, len(problems()) == 0)
				s.advance(runtimeGracePeriod)
				require.NotEmpty(s, problems())
			})
		})
	}
}
