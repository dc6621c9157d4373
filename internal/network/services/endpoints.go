package services

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
)

// Pod is a candidate endpoint.
type Pod struct {
	*corev1.Pod
	// Address is the pod's IPv4 address, or the zero value while it has none.
	Address netip.Addr
	Ready   bool
	// Draining means that the pod is deleted or that a container is about to stop, so other endpoints are preferred.
	// Terminating means that it is getting the stop signal. It then receives no traffic, unless it is Lingering.
	Draining, Terminating bool
	// Lingering means that the pod was ready when it got the stop signal, and has not exited at once. It may still serve.
	Lingering bool
	// Starting means that a rollout waits for the pod to listen.
	Starting bool
	// PassedEarly means that the pod is ready by an early pass of a probe, so it may not listen yet.
	PassedEarly bool
}

// LocalPort is a port on the host.
type LocalPort struct {
	Protocol corev1.Protocol
	Port     int32
}

// State is a Service with its endpoints.
type State struct {
	Service
	// SelectedPods are the pods that the selector matches, and Endpoints those that receive traffic.
	SelectedPods, Endpoints []Pod
	// Standby are the ready pods that receive no traffic, because other pods serve while they are unproven or do not listen yet.
	Standby []Pod
	Ports   []Port
	// AwaitingEndpoints means that an endpoint is expected soon, so new connections are delayed instead of refused.
	AwaitingEndpoints bool
}

// Port is a Service port with its ready endpoints.
type Port struct {
	corev1.ServicePort
	Endpoints []netip.AddrPort
	// NodePorts are the host's ports that forward to the same endpoints.
	NodePorts []int32
	// HasRemoteEndpoint means that an endpoint is not a pod of this node, so its replies may bypass this node.
	HasRemoteEndpoint bool
}

// Resolve computes the endpoints of Services from the non-terminal pods. A port in listening belongs to a host process,
// and no Service gets it.
func Resolve(list []Service, pods []Pod, listening map[LocalPort]bool) []State {
	out := make([]State, 0, len(list))
	local := localPorts{listening: listening, owners: hostPortOwners(pods)}
	selected, index := make([][]Pod, len(list)), NewSelectorIndex(list)
	for _, p := range pods {
		for position := range index.Selecting(p.Pod) {
			selected[position] = append(selected[position], p)
		}
	}
	for position, s := range list {
		st := State{Service: s, SelectedPods: selected[position]}
		st.Problems, st.Outages = slices.Clone(s.Problems), slices.Clone(s.Outages)
		st.chooseEndpoints()
		for i := range s.Spec.Ports {
			p := Port{ServicePort: s.Spec.Ports[i]}
			for _, e := range st.Endpoints {
				if number := TargetPort(e.Pod, &p.ServicePort); number != 0 {
					p.Endpoints = append(p.Endpoints, netip.AddrPortFrom(e.Address, number))
				}
			}
			if len(p.Endpoints) == 0 && len(st.Endpoints) > 0 { // no outage: charts often name a port whose feature is off
				st.addProblem("port %d has no target: no ready pod has a port named %s", p.Port, p.TargetPort.String())
			}
			if len(st.ManualEndpoints) > 0 {
				st.addManualEndpoints(&p, pods)
			}
			p.NodePorts = local.assign(&st, &p)
			st.Ports = append(st.Ports, p)
		}
		out = append(out, st)
	}
	return out
}

// Unserved is Resolve for a node that serves no Service. The outage that says why replaces all other problems.
func Unserved(list []Service, pods []Pod, why Outage) []State {
	states := Resolve(list, pods, nil)
	for i := range states {
		states[i].Outages, states[i].Problems = []Outage{why}, []string{why.String()}
	}
	return states
}

// HasDestination reports whether the Service leads to a pod, to an address, or to an external name.
func (s *State) HasDestination() bool {
	return len(s.Endpoints)+len(s.ManualEndpoints) > 0 || s.Spec.Type == corev1.ServiceTypeExternalName
}

// preference ranks the pods of a Service. Only the pods with the best rank receive traffic.
type preference int

const (
	proven preference = iota
	unproven
	draining
	lingering
	starting
	excluded
)

func (s *State) preferenceOf(p Pod) preference {
	switch {
	case !p.Address.IsValid():
		return excluded
	case p.Lingering && s.Spec.ClusterIP != corev1.ClusterIPNone:
		return lingering
	case p.Terminating, !p.Ready && !s.Spec.PublishNotReadyAddresses:
		return excluded
	case s.prefersProven() && p.Starting:
		return starting
	case p.Draining:
		return draining
	case s.prefersProven() && pod.DirectivesOf(p.Pod).Unproven:
		return unproven
	}
	return proven
}

// chooseEndpoints sets Endpoints and Standby.
func (s *State) chooseEndpoints() {
	var ranked [excluded + 1][]Pod
	for _, p := range s.SelectedPods {
		rank := s.preferenceOf(p)
		ranked[rank] = append(ranked[rank], p)
	}
	for rank := range excluded {
		if len(s.Endpoints) == 0 {
			s.Endpoints = ranked[rank]
		} else if rank == unproven || rank == starting {
			s.Standby = append(s.Standby, ranked[rank]...)
		}
	}
}

// Selects reports whether the Service's selector matches a pod.
func (s *Service) Selects(p *corev1.Pod) bool {
	hasSelector := s.Spec.Type != corev1.ServiceTypeExternalName && len(s.Spec.Selector) > 0
	return hasSelector && p.Namespace == s.Namespace && labels.ValidatedSetSelector(s.Spec.Selector).Matches(labels.Set(p.Labels))
}

// MayAccept reports whether the Service has an endpoint apart from pods that do not listen yet.
func (s *State) MayAccept() bool {
	return len(s.ManualEndpoints) > 0 || slices.ContainsFunc(s.Endpoints, func(p Pod) bool { return !p.Starting || p.Lingering })
}

// DelaysRefusals reports whether a connection that an endpoint refuses should wait for the next program that listens.
func (s *State) DelaysRefusals() bool {
	return s.AwaitingEndpoints || slices.ContainsFunc(s.Endpoints, func(p Pod) bool { return p.Lingering || p.PassedEarly })
}

// prefersProven is false for the Services through which peers find a new member.
func (s *State) prefersProven() bool {
	return s.Spec.ClusterIP != corev1.ClusterIPNone && !s.Spec.PublishNotReadyAddresses
}

// NoEndpointsReason returns the reason why a Service has no endpoints, or "".
func (s *State) NoEndpointsReason() string {
	switch {
	case len(s.Endpoints) > 0 || len(s.ManualEndpoints) > 0 || s.Spec.Type == corev1.ServiceTypeExternalName:
		return ""
	case len(s.Spec.Selector) == 0:
		return "no ready endpoint"
	case len(s.SelectedPods) == 0:
		return "no started pod in namespace " + s.Namespace + " has the labels " + labels.Set(s.Spec.Selector).String()
	}
	return "the selector matches " + printable.Count(len(s.SelectedPods), "pod") + ", but none is ready"
}

// TCPTargetPorts returns the ports of a selected pod to which a Service sends TCP connections. A headless Service has none, because
// its clients choose the port.
func (s *Service) TCPTargetPorts(p *corev1.Pod) (ports []uint16) {
	for i := range s.Spec.Ports {
		if port := &s.Spec.Ports[i]; port.Protocol == corev1.ProtocolTCP && s.hasIP() {
			ports = append(ports, TargetPort(p, port))
		}
	}
	return ports
}

// SendsTo reports whether a Service sends traffic of any protocol to a pod. A headless Service only names its pods.
func (s *Service) SendsTo(p *corev1.Pod) bool { return s.hasIP() && s.Selects(p) }

// TargetPort returns the pod's port for a port of a Service, or 0 if it has none of that name.
func TargetPort(p *corev1.Pod, port *corev1.ServicePort) uint16 {
	if port.TargetPort.Type == intstr.Int {
		return uint16(port.TargetPort.IntVal)
	}
	for _, list := range [][]corev1.Container{p.Spec.Containers, p.Spec.InitContainers} {
		for i := range list {
			for _, c := range list[i].Ports {
				if c.Name == port.TargetPort.StrVal && protocolOf(c.Protocol) == port.Protocol {
					return uint16(c.ContainerPort)
				}
			}
		}
	}
	return 0
}

func protocolOf(p corev1.Protocol) corev1.Protocol {
	return cmp.Or(p, corev1.ProtocolTCP)
}

// localPorts knows which of the host's ports belong to pods and processes.
type localPorts struct {
	listening map[LocalPort]bool
	owners    map[LocalPort]*corev1.Pod
}

// hostPortOwners returns the first pod that has each host port.
func hostPortOwners(pods []Pod) map[LocalPort]*corev1.Pod {
	owners := map[LocalPort]*corev1.Pod{}
	for _, p := range slices.Backward(pods) {
		for _, h := range pod.HostPorts(&p.Spec) {
			owners[LocalPort{h.Protocol, h.Port}] = p.Pod
		}
	}
	return owners
}

// assign returns the host's ports for a Service port: its node port and, for a LoadBalancer, the port itself.
func (l *localPorts) assign(s *State, p *Port) []int32 {
	var out []int32
	if p.NodePort != 0 && l.isFree(s, p, p.NodePort) {
		out = append(out, p.NodePort)
	}
	if s.hasBalancerPort(&p.ServicePort) && l.isFree(s, p, p.Port) {
		out = append(out, p.Port)
	}
	return out
}

// isFree reports whether no pod or process has a port. If one that the Service does not select has it, that is a problem.
func (l *localPorts) isFree(s *State, p *Port, number int32) bool {
	for _, e := range s.SelectedPods {
		if e.Spec.HostNetwork && int32(TargetPort(e.Pod, &p.ServicePort)) == number {
			return false // the pod itself listens there
		}
	}
	if other := l.owners[LocalPort{p.Protocol, number}]; other != nil {
		if !slices.ContainsFunc(s.SelectedPods, func(m Pod) bool { return m.UID == other.UID }) {
			s.addOutage(fmt.Sprintf("host port %d is used by pod %s", number, pod.KeyOf(other)), "use another port")
		}
		return false // the host port mapping takes the traffic
	}
	if l.listening[LocalPort{p.Protocol, number}] {
		s.addOutage(fmt.Sprintf("a host process listens on port %d", number), "stop that process, or use another port")
		return false
	}
	return true
}

// HasRules reports whether a Service has a ClusterIP, and so needs rules.
func (s *State) HasRules() bool { return s.hasIP() }
