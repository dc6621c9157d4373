package runtime

import "nodelet.dev/nodelet/internal/pod"

type (
	// PodStatus is the state of a pod's sandboxes and containers in the runtime.
	PodStatus = pod.Observation
	// ContainerEvent reports that a container or sandbox may have changed state.
	ContainerEvent = pod.ContainerEvent
	// Sandbox is the status of a pod sandbox.
	Sandbox = pod.Sandbox
	// Mount is a volume mount that has been resolved to its source on the node.
	Mount = pod.Mount
	// DeviceEdits are the container edits that device plug-ins request.
	DeviceEdits = pod.DeviceEdits
	// IDRange is the range of host IDs that a user namespace maps to.
	IDRange = pod.IDRange
	// Resources are CPU and memory requests and limits.
	Resources = pod.Resources
	// Error is a failure with a class and a Kubernetes reason.
	Error = pod.Error
)
