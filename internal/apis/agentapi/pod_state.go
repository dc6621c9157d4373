package agentapi

// PodState classifies why a pod is not ready. It is empty for any other cause.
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
