package pod

import "k8s.io/apimachinery/pkg/types"

// ContainerEvent reports that a container or sandbox may have changed state. It can arrive before CRI shows the change.
type ContainerEvent struct {
	// UID identifies the pod. It is empty if the pod is unknown.
	UID types.UID
	// ID identifies the container or sandbox.
	ID string
	// Exited is set if the container or sandbox exited.
	Exited bool
}
