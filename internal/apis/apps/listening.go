package apps

import (
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// PortState says whether a pod listens on a TCP target port of a Service that selects it.
type PortState int

// The states of a pod's target ports.
const (
	// NoTargetPort means that no Service with a ClusterIP selects the pod.
	NoTargetPort PortState = iota
	// PortsUnchecked means that the sockets of the pod's present containers have not been read.
	PortsUnchecked
	// PortsUnreadable means that the sockets cannot be read: the runtime has its own network stack, or no target port is a TCP port.
	PortsUnreadable
	// PortsClosed means that the pod listens on none of its target ports.
	PortsClosed
	// PortOpen means that the pod listens on at least one target port.
	PortOpen
)

// Listening is what is known about the sockets of a pod. During a rollout, it takes the place of a missing readiness probe.
type Listening struct {
	State PortState
	// Since is when a target port was found open after all had been closed, or zero.
	Since pod.Timestamp
	// WasOpen means that the present containers have listened on a target port, which the Service may have changed since.
	WasOpen bool
	// Elsewhere lists the addresses on which a pod with PortsClosed does listen, for messages. It is text so that Listening is comparable.
	Elsewhere string
}

// IsPending reports whether the pod has a target port, and has yet to be seen listening there.
func (l Listening) IsPending() bool { return l.State == PortsUnchecked || l.State == PortsClosed }

// ListenerCheck is what the rollout of a workload needs to know about the sockets of its pods.
type ListenerCheck int

// The checks. Each includes the checks before it.
const (
	NoListenerCheck ListenerCheck = iota
	// ReadListeners finds out whether the pods listen on a target port.
	ReadListeners
	// AwaitListeners also makes Services prefer the pods that listen.
	AwaitListeners
)

// ServersAreProbed reports whether a pod's readiness shows that it serves: some container has a readiness probe, and so has every
// container that declares a port. The probe of an exporter or of an injected sidecar says nothing about the application.
func ServersAreProbed(spec *corev1.PodSpec) (probed bool) {
	for c := range pod.Containers(spec) {
		switch {
		case pod.Injected(c):
		case c.ReadinessProbe != nil:
			probed = true
		case len(c.Ports) > 0:
			return false
		}
	}
	return probed
}
