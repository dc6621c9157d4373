// Package containerstate interprets what a pod's worker reports about a container. Workloads and SidecarSets share these
// rules, so that both rollouts judge a container alike. It has no side effects.
package containerstate

import (
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// RunsCurrentSpec reports whether the latest attempt of a container was started from the spec that it has in p. The
// attempt may have exited since, so that a rollout can attribute the exit to that spec.
func RunsCurrentSpec(p *corev1.Pod, observed pod.Observation, container string) bool {
	spec, _ := pod.Find(&p.Spec, container)
	latest, exists := observed.Latest(container)
	if spec == nil || !exists {
		return false
	}
	return latest.State != pod.StateCreated && latest.Matches(p, spec)
}
