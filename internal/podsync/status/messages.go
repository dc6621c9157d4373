package status

import (
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// cutMessages keeps the termination messages of a pod within what they may take
// together. Each container of the spec has an equal part, whether it has
// something to say or not, so that no message changes because of another one. The
// newest end of a container comes first, and of a long message its own end stays,
// as everywhere.
func cutMessages(spec *corev1.PodSpec, out *corev1.PodStatus) {
	count := len(spec.InitContainers) + len(spec.Containers) + len(spec.EphemeralContainers)
	for _, list := range [][]corev1.ContainerStatus{out.InitContainerStatuses, out.ContainerStatuses, out.EphemeralContainerStatuses} {
		for i := range list {
			left := pod.MessagesBytes / count
			for _, end := range []*corev1.ContainerStateTerminated{list[i].State.Terminated, list[i].LastTerminationState.Terminated} {
				if end != nil {
					end.Message = pod.LastBytes(end.Message, left)
					left -= len(end.Message)
				}
			}
		}
	}
}
