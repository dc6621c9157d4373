package pod

import (
	"fmt"
	"strconv"

	corev1 "k8s.io/api/core/v1"
)

// How the author of a pod says in which order its normal containers start first, by
// the names of OpenKruise.
const (
	// LaunchAnnotation with the value LaunchOrdered stands for the order of the list.
	LaunchAnnotation = "apps.kruise.io/container-launch-priority"
	LaunchOrdered    = "Ordered"
	// LaunchEnv is a variable of a container: its priority, a whole number, 0 where
	// there is none. The higher one starts first.
	LaunchEnv = "KRUISE_CONTAINER_PRIORITY"
)

// LaunchPriority returns the priority by which the normal container at a place in the
// list of a pod starts. The annotation overrides the variables.
//
// Anything but a literal integer yields 0 and an error. Only validation acts on the error: a pod that a cluster has
// admitted must start, as it does under the kubelet.
func LaunchPriority(p *corev1.Pod, place int) (int, error) {
	if p.Annotations[LaunchAnnotation] == LaunchOrdered {
		return -place, nil
	}
	return launchPriority(&p.Spec.Containers[place])
}

func launchPriority(c *corev1.Container) (int, error) {
	text, given := Env(c, LaunchEnv)
	if !given {
		return 0, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil {
		return 0, fmt.Errorf("want a whole number in the variable %s, such as 10", LaunchEnv)
	}
	return n, nil
}

// HasLaunchPriorities reports whether the normal containers of a pod may have to wait
// for one another.
func HasLaunchPriorities(p *corev1.Pod) bool {
	if p.Annotations[LaunchAnnotation] == LaunchOrdered {
		return true
	}
	for i := range p.Spec.Containers {
		if _, given := Env(&p.Spec.Containers[i], LaunchEnv); given {
			return true
		}
	}
	return false
}
