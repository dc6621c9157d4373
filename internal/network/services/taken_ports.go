package services

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// TakenPort is a port of the host that a Service asks for, and does not get because another Service has it.
type TakenPort struct {
	Service types.NamespacedName
	LocalPort
	Outage
}

func (s *Service) addTakenPort(port LocalPort, cause, remedy string) {
	s.addOutage(cause, remedy)
	if !slices.ContainsFunc(s.TakenPorts, func(p TakenPort) bool { return p.LocalPort == port }) {
		s.TakenPorts = append(s.TakenPorts, TakenPort{pod.KeyOf(s.Service), port, Outage{Cause: cause, Remedy: remedy}})
	}
}

// NewlyTakenPorts returns the ports that Services ask for after an edit, but not before it, and would not get. An earlier conflict is
// left out, so that it does not stand in the way of other releases. stored may lack some or all of the Services.
func NewlyTakenPorts(before, after []*corev1.Service, stored map[types.NamespacedName]Allocation, r Ranges) (taken []TakenPort) {
	allocations, requested := map[types.NamespacedName]Allocation{}, map[types.NamespacedName][]LocalPort{}
	for i, s := range Allocate(before, stored, r) {
		key := pod.KeyOf(s.Service)
		allocations[key], requested[key] = s.Allocation(), RequestedPorts(before[i])
	}
	for _, s := range Allocate(after, allocations, r) {
		for _, port := range s.TakenPorts {
			if !slices.Contains(requested[port.Service], port.LocalPort) {
				taken = append(taken, port)
			}
		}
	}
	return taken
}

// RequestedPorts returns the ports of the host that a defaulted Service names: its node ports, and the ports of a LoadBalancer.
func RequestedPorts(s *corev1.Service) (ports []LocalPort) {
	for i := range s.Spec.Ports {
		p := &s.Spec.Ports[i]
		if p.NodePort != 0 && wantsNodePort(s, p) {
			ports = append(ports, LocalPort{p.Protocol, p.NodePort})
		}
		if IsPublishedBalancer(s) {
			ports = append(ports, LocalPort{p.Protocol, p.Port})
		}
	}
	return ports
}
