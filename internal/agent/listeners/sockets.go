// Package listeners finds out whether pods listen on the target ports of their Services. It reads the pods' socket tables, and opens
// no connection. [Checker] finds the Services that refuse every connection, and [Watcher] follows the pods of a rollout.
package listeners

import (
	"context"
	"errors"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// ErrHidden means that a container's runtime does not show its sockets to the host.
var ErrHidden = errors.New("the sockets of the container are not visible")

// Reader returns the listening TCP sockets of the pod that has a container, or ErrHidden.
type Reader func(ctx context.Context, containerID string) ([]netip.AddrPort, error)

// read returns the listening sockets of a pod that has running containers.
func (r Reader) read(ctx context.Context, t target) ([]netip.AddrPort, error) {
	addresses, err := r(ctx, t.containerIDs[0]) // the containers of a pod share their network namespace
	if err == nil && len(addresses) == 0 && t.mayHideSockets {
		return nil, ErrHidden
	}
	return addresses, err
}

// target is a pod with the ports to which Services send connections.
type target struct {
	uid          types.UID
	containerIDs []string
	ports        []uint16
	// lacksTCPPort means that the pod has a Service, but only with UDP or SCTP ports.
	lacksTCPPort bool
	// mayHideSockets is set for a pod with a RuntimeClass, whose runtime may have its own network stack.
	mayHideSockets, hostNetwork bool
}

func newTarget(p *corev1.Pod, containerIDs []string, ports []uint16) target {
	return target{
		uid: p.UID, containerIDs: containerIDs, ports: ports, mayHideSockets: p.Spec.RuntimeClassName != nil, hostNetwork: p.Spec.HostNetwork,
	}
}

// equal ignores the fields that cannot change without a new container or other ports.
func (t target) equal(other target) bool {
	return t.uid == other.uid && slices.Equal(t.containerIDs, other.containerIDs) && slices.Equal(t.ports, other.ports)
}

// isOpen reports whether one of the pod's listening sockets accepts the connections of a Service.
func (t target) isOpen(listening []netip.AddrPort) bool {
	return slices.ContainsFunc(listening, func(a netip.AddrPort) bool { return slices.Contains(t.ports, a.Port()) && !a.Addr().IsLoopback() })
}

// owns reports whether a socket belongs to the pod. Most of the host's sockets belong to other programs.
func (t target) owns(socket netip.AddrPort) bool {
	return !t.hostNetwork || slices.Contains(t.ports, socket.Port())
}

// ownSockets returns the sockets that belong to the pod, sorted.
func (t target) ownSockets(all []netip.AddrPort) []netip.AddrPort {
	own := slices.DeleteFunc(slices.Clone(all), func(socket netip.AddrPort) bool { return !t.owns(socket) })
	slices.SortFunc(own, netip.AddrPort.Compare)
	return own
}

// RunningContainers returns the IDs of a pod's running containers, without ephemeral containers.
func RunningContainers(observed pod.Observation) (ids []string) {
	for _, container := range observed.Containers {
		if container.State == pod.StateRunning && container.Kind != pod.KindEphemeral {
			ids = append(ids, container.ID)
		}
	}
	slices.Sort(ids)
	return ids
}
