package problems

import (
	"net/netip"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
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
}

func (f *findings) addClosedServices(list []ClosedService) {
	for _, closed := range list {
		var ports, addresses []string
		for _, port := range closed.Service.Spec.Ports {
			if port.Protocol == corev1.ProtocolTCP {
				ports = append(ports, port.TargetPort.String())
			}
		}
		for _, address := range closed.Listening {
			addresses = append(addresses, address.String())
		}
		actual := "its pods listen on " + printable.List(addresses, ", ", addressesMax)
		if len(addresses) == 0 {
			actual = "no other listening address is known"
		}
		targets := printable.List(ports, " or ", addressesMax)
		f.add(notListeningGrace, agentapi.Problem{
			Kind: agentapi.ProblemNotListening, Object: objects.RefOf(closed.Service).String(), Down: true,
			Cause:  "it refuses every connection, because no ready pod accepts any on target port " + targets + "; " + actual,
			Remedy: "correct targetPort, or make the program listen on that port of 0.0.0.0",
		})
	}
}
