package problems

import (
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host/printable"
)

// addressesMax limits the addresses and the ports that a problem names.
const addressesMax = 5

// ClosedService is a Service that refuses every connection: it has ready pods, but none of them listens on a TCP target port.
type ClosedService struct {
	Service *corev1.Service
	// Listening are the addresses on which those pods do listen.
	Listening []netip.AddrPort
	CheckedAt time.Time
}

// isOutage is false for a Service that may serve on another protocol, because only TCP sockets are read.
func (c ClosedService) isOutage() bool {
	return !slices.ContainsFunc(c.Service.Spec.Ports, func(p corev1.ServicePort) bool { return p.Protocol != corev1.ProtocolTCP })
}

// covers is false if a container has started since the check, as after a rollback.
func (c ClosedService) covers(pods []*corev1.Pod) bool {
	isNew := func(s corev1.ContainerStatus) bool {
		return s.State.Running != nil && s.State.Running.StartedAt.After(c.CheckedAt)
	}
	return !slices.ContainsFunc(pods, func(p *corev1.Pod) bool { return slices.ContainsFunc(p.Status.ContainerStatuses, isNew) })
}

// ListAddresses names the first few of some sockets.
func ListAddresses(sockets []netip.AddrPort) string {
	return printable.List(printable.Strings(sockets), ", ", addressesMax)
}

func (f *findings) addClosedServices(list []ClosedService) {
	for _, closed := range list {
		var ports []string
		for _, port := range closed.Service.Spec.Ports {
			if port.Protocol == corev1.ProtocolTCP {
				ports = append(ports, port.TargetPort.String())
			}
		}
		actual := "its pods listen on " + ListAddresses(closed.Listening)
		if len(closed.Listening) == 0 {
			actual = "no other listening address is known"
		}
		targets := printable.List(ports, " or ", addressesMax)
		f.add(notListeningGrace, agentapi.Problem{
			Kind: apps.ProblemNotListening, Object: objects.RefOf(closed.Service).String(), Down: closed.isOutage(),
			Cause:  "it refuses every connection, because no ready pod accepts any on target port " + targets + "; " + actual,
			Remedy: "correct targetPort, or make the program listen on that port of 0.0.0.0",
		})
	}
}
