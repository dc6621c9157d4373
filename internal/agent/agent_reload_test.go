package agent

import (
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// An invalid configuration changes nothing, and is reported until a valid one is loaded.
func TestReloadRefused(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.reloadWith(maxPods(1))
		fault := config.Errors{{Origin: config.Origin{Kind: config.FromFile, Name: "/c.yaml", Line: 3, Column: 1}, Reason: `unknown field "x"`}}
		s.a.Reload(config.Loaded{}, fault)
		s.settle()
		require.Equal(s, "cannot use the configuration: /c.yaml:3:1: unknown field \"x\"", s.a.Status(s.Context()).ConfigProblem)
		require.Equal(s, []string{"InvalidConfiguration cannot use the configuration: /c.yaml:3:1: unknown field \"x\"; keeping the previous configuration"},
			s.eventsWithReason("edge", "InvalidConfiguration"))
		require.EqualValues(s, 1, s.a.current.Load().MaxPods)
		for _, c := range s.a.Checks(s.Context()) {
			require.NotContains(s, c.Name, "config")
			if c.Name == "sources" {
				continue // the sources have not synced in this test
			}
			require.NoError(s, c.Err, c.Name)
		}
		s.a.Reload(config.Loaded{}, errors.New("cannot do it"))
		require.Equal(s, "cannot do it", s.a.Status(s.Context()).ConfigProblem)
		s.reloadWith(maxPods(2))
		require.Empty(s, s.a.Status(s.Context()).ConfigProblem)
	})
}

// Fields that need a restart are reported while they differ from the startup configuration.
func TestReloadNeedsRestart(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		before := s.cfg
		s.reloadWith(func(c *config.Configuration) {
			c.PodLogsDir, c.MaxPods, c.ClusterDomain = "/elsewhere", 7, "example.com"
		})
		require.Equal(s, []string{"clusterDomain", "podLogsDir"}, s.a.Status(s.Context()).NeedsRestart)
		require.Equal(s, []string{"ConfigurationNeedsRestart Restart nodelet to apply the changes to clusterDomain, podLogsDir"}, s.eventsWithReason("edge", "ConfigurationNeedsRestart"))
		require.Equal(s, before.PodLogsDir, s.a.current.Load().PodLogsDir)
		require.EqualValues(s, 7, s.a.current.Load().MaxPods)
		s.reloadWith(func(c *config.Configuration) { *c = before })
		require.Empty(s, s.a.Status(s.Context()).NeedsRestart)
		require.EqualValues(s, 110, s.a.current.Load().MaxPods)
	})
}

// A new maximum back-off applies from the next container restart.
func TestReloadBackoff(t *testing.T) {
	needs.Long(t)
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		p := newPod("a")
		p.Spec.Containers[0].Command = []string{"sh", "-c", "exit 1"}
		s.send("file", p)
		s.advance(12 * time.Minute) // the delay has grown to five minutes
		starts := len(s.calls("StartContainer", "a"))
		s.advance(10 * time.Minute)
		require.LessOrEqual(s, len(s.calls("StartContainer", "a"))-starts, 3)
		s.reloadWith(func(c *config.Configuration) {
			c.CrashLoopBackOff.MaxContainerRestartPeriod = &metav1.Duration{Duration: 5 * time.Second}
		})
		s.advance(6 * time.Minute) // the current back-off is not shortened
		starts = len(s.calls("StartContainer", "a"))
		s.advance(2 * time.Minute)
		require.GreaterOrEqual(s, len(s.calls("StartContainer", "a"))-starts, 6, "the old back-off would allow only one restart")
	})
}

// A reload changes the pull rate limit.
func TestReloadPullRate(t *testing.T) {
	needs.Long(t)
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.reloadWith(func(c *config.Configuration) { c.RegistryPullQPS, c.RegistryBurst = new(int32(1)), 1 })
		var pods []*corev1.Pod
		pull := func(round string) time.Duration {
			from := len(s.calls("PullImage", ""))
			for i := range 6 {
				p := newPod(round + strconv.Itoa(i))
				p.Spec.Containers[0].Image = "app:" + p.Name
				pods = append(pods, p)
			}
			s.send("file", pods...)
			s.advance(time.Minute)
			calls := s.calls("PullImage", "")[from:]
			require.Len(s, calls, 6)
			return calls[5].Began.Sub(calls[0].Began)
		}
		require.GreaterOrEqual(s, pull("slow"), 4*time.Second)
		s.reloadWith(func(c *config.Configuration) { c.RegistryBurst = 6 })
		s.advance(time.Minute) // refills the token bucket
		require.Less(s, pull("burst"), time.Second)
		s.reloadWith(func(c *config.Configuration) { c.RegistryBurst = 1 })
		require.GreaterOrEqual(s, pull("again"), 4*time.Second)
		s.reloadWith(func(c *config.Configuration) { c.RegistryPullQPS = new(int32(0)) })
		require.Less(s, pull("free"), time.Second)
	})
}
