// Package containerstate interprets what a pod's worker reports about a container. Workloads and SidecarSets share these
// rules, so that both rollouts judge a container alike. It has no side effects.
package containerstate

import (
	"slices"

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

// CrashLoops reports whether a container keeps exiting. waits are the waiting reasons of its pod.
func CrashLoops(waits []pod.Wait, container string) bool {
	return slices.ContainsFunc(waits, func(w pod.Wait) bool { return w.Container == container && isCrashLoop(w) })
}

// AnyCrashLoops reports whether CrashLoops is true for any container of a pod.
func AnyCrashLoops(waits []pod.Wait) bool { return slices.ContainsFunc(waits, isCrashLoop) }

func isCrashLoop(w pod.Wait) bool { return w.Reason == "CrashLoopBackOff" }
