package pod

import (
	"fmt"
	"strconv"

	corev1 "k8s.io/api/core/v1"
)

// OpenKruise's settings for the order in which normal containers first start.
const (
	// LaunchPriorityAnnotation with the value LaunchOrdered selects the spec order.
	LaunchPriorityAnnotation = "apps.kruise.io/container-launch-priority"
	LaunchOrdered            = "Ordered"
	// LaunchPriorityEnv holds the integer priority of a container, 0 by default. Higher priorities start first.
	LaunchPriorityEnv = "KRUISE_CONTAINER_PRIORITY"
)

// LaunchPriority returns the launch priority of the normal container at index. The annotation overrides the variables.
//
// Anything but a literal integer yields 0 and an error. Only validation acts on the error: a pod that a cluster has
// admitted must start, as it does under the kubelet.
func LaunchPriority(p *corev1.Pod, index int) (int, error) {
	if p.Annotations[LaunchPriorityAnnotation] == LaunchOrdered {
		return -index, nil
	}
	return launchPriority(&p.Spec.Containers[index])
}

func launchPriority(c *corev1.Container) (int, error) {
	text, found := Env(c, LaunchPriorityEnv)
	if !found {
		return 0, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil {
		return 0, fmt.Errorf("the environment variable %s must be an integer, such as 10", LaunchPriorityEnv)
	}
	return n, nil
}

// HasLaunchPriorities reports whether a pod specifies a launch order.
func HasLaunchPriorities(p *corev1.Pod) bool {
	if p.Annotations[LaunchPriorityAnnotation] == LaunchOrdered {
		return true
	}
	for i := range p.Spec.Containers {
		if _, found := Env(&p.Spec.Containers[i], LaunchPriorityEnv); found {
			return true
		}
	}
	return false
}
