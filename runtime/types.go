package runtime

import "nodelet.dev/nodelet/internal/pod"

type (
	// PodStatus is the state of a pod's sandboxes and containers in the runtime.
	PodStatus = pod.Observation
	// ContainerEvent reports that a container or sandbox may have changed state.
	ContainerEvent = pod.ContainerEvent
)
