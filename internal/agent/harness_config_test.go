package agent

import (
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/podmanager"
)

// limitToThreeCPUs leaves three CPUs allocatable.
func (s *testAgent) limitToThreeCPUs() {
	cpu := resource.MustParse("3")
	s.a.components.NodeInfo.Allocatable = s.a.components.NodeInfo.Allocatable.DeepCopy()
	s.a.components.NodeInfo.Allocatable[corev1.ResourceCPU] = cpu
	s.reconfigure()
}

// reconfigure makes the pod manager reread the node's configuration.
func (s *testAgent) reconfigure() {
	s.Helper()
	nodeInfo := s.a.components.NodeInfo
	require.NoError(s, s.a.loop.call(s.Context(), func() error {
		s.a.loop.config = func() podmanager.Config { return podManagerConfig(s.a.current.Load(), nodeInfo) }
		s.a.loop.Handle(podmanager.ConfigChanged{Config: s.a.loop.config()})
		return nil
	}))
}

// reloadWith reloads the agent with a changed configuration.
func (s *testAgent) reloadWith(change func(c *config.Configuration)) {
	change(&s.cfg)
	s.a.Reload(config.Loaded{Config: s.cfg}, nil)
	s.settle()
}

func maxPods(n int32) func(*config.Configuration) {
	return func(c *config.Configuration) { c.MaxPods = n }
}

func enforce(level string) func(*config.Configuration) {
	return func(c *config.Configuration) { c.PodSecurity.Enforce = level }
}
