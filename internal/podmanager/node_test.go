package podmanager

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

func TestNodeRejectsPodsThatItCannotRun(t *testing.T) {
	for name, tt := range map[string]struct {
		edit        func(*corev1.Pod)
		reason      string
		mayFitLater bool
	}{
		"larger than the node":           {withCPU("3"), "OutOfcpu", false},
		"larger than the free resources": {withCPU("2"), "OutOfcpu", true},
		"too large with its overhead":    {func(p *corev1.Pod) { p.Spec.RuntimeClassName = new("vm") }, "OutOfcpu", true},
		"unknown runtime class":          {func(p *corev1.Pod) { p.Spec.RuntimeClassName = new("other") }, reasonNoRuntimeClass, false},
	} {
		t.Run(name, func(t *testing.T) {
			n := testNode(t)
			n.RuntimeClasses = map[string]corev1.ResourceList{"vm": cpus("100m")}
			_, why := n.check(testPod("web", tt.edit), tableOf(testPod("other")).admittedPods())
			require.NotNil(t, why)
			require.Equal(t, tt.reason, why.Reason)
			require.Equal(t, tt.mayFitLater, why.mayFitLater)
		})
	}
}
