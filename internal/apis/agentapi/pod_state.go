package agentapi

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// PodState classifies why a pod is not ready. It is empty for any other cause, and in the responses of older agents.
type PodState string

// The states of a pod.
const (
	// PodCannotStart means that a container has failed to get its image, to be created or to start.
	PodCannotStart PodState = "CannotStart"
	// PodCreating means that a container is being created.
	PodCreating PodState = "Creating"
	// PodUnready means that all containers run, but one is not ready.
	PodUnready PodState = "Unready"
)

// StateOf classifies a pod by the states of its containers.
func StateOf(p *corev1.Pod) PodState {
	failures := []string{
		"ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName", "ImageInspectError", "RegistryUnavailable",
		"SignatureValidationFailed", "CreateContainerConfigError", "CreateContainerError", "RunContainerError", "PostStartHookError",
	}
	var creating, unready, down bool
	for _, s := range slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses) {
		switch waiting := s.State.Waiting; {
		case waiting != nil && slices.Contains(failures, waiting.Reason):
			return PodCannotStart
		case waiting != nil:
			down, creating = true, creating || waiting.Reason == "ContainerCreating"
		case s.State.Running != nil:
			unready = unready || !s.Ready
		}
	}
	switch {
	case creating:
		return PodCreating
	case unready && !down && p.Status.Phase == corev1.PodRunning:
		return PodUnready
	}
	return ""
}
