package problems

import (
	"fmt"
	"net/netip"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/objects"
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
		actual := "its pods listen on " + joinFirst(addresses, ", ")
		if len(addresses) == 0 {
			actual = "no other listening address is known"
		}
		f.add(notListeningGrace, agentapi.Problem{
			Kind: agentapi.ProblemNotListening, Object: objects.RefOf(closed.Service).String(), Down: true,
			Cause:  "it refuses every connection, because no ready pod accepts any on target port " + joinFirst(ports, " or ") + "; " + actual,
			Remedy: "correct targetPort, or make the program listen on that port of 0.0.0.0",
		})
	}
}

func joinFirst(items []string, separator string) string {
	if len(items) > addressesMax {
		return fmt.Sprintf("%s and %d more", strings.Join(items[:addressesMax], separator), len(items)-addressesMax)
	}
	return strings.Join(items, separator)
}
