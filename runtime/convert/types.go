package convert

import "nodelet.dev/nodelet/internal/pod"

type (
	// SandboxStatus is the state of a sandbox in the runtime.
	SandboxStatus = pod.Sandbox
	// ContainerStatus is the state of a container in the runtime.
	ContainerStatus = pod.Container
	// PodIdentity identifies the pod of a sandbox or container.
	PodIdentity = pod.Identity
	// ContainerKind distinguishes regular, init, sidecar and ephemeral containers.
	ContainerKind = pod.Kind
	// Mount is a volume mount that has been resolved to its source on the node.
	Mount = pod.Mount
	// DeviceEdits are the container edits that device plug-ins request.
	DeviceEdits = pod.DeviceEdits
	// IDRange is the range of host IDs that a user namespace maps to.
	IDRange = pod.IDRange
	// ObjectKey identifies a ConfigMap or Secret.
	ObjectKey = pod.ObjectKey
	// Resources are CPU and memory requests and limits.
	Resources = pod.Resources
)
