package status

import (
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// truncateMessages enforces the per-pod limit on termination messages. Every container gets an equal share, used or
// not, so that its message does not depend on other containers. The current state takes precedence over the last one,
// and a long message keeps its tail.
func truncateMessages(spec *corev1.PodSpec, out *corev1.PodStatus) {
	count := len(spec.InitContainers) + len(spec.Containers) + len(spec.EphemeralContainers)
	for _, list := range [][]corev1.ContainerStatus{out.InitContainerStatuses, out.ContainerStatuses, out.EphemeralContainerStatuses} {
		for i := range list {
			remaining := pod.PodMessageBytes / count
			for _, terminated := range []*corev1.ContainerStateTerminated{list[i].State.Terminated, list[i].LastTerminationState.Terminated} {
				if terminated != nil {
					terminated.Message = pod.LastBytes(terminated.Message, remaining)
					remaining -= len(terminated.Message)
				}
			}
		}
	}
}
