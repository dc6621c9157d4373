package services

import (
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/pod"
)

// Pod is a pod as Services see it.
type Pod struct {
	*corev1.Pod
	// Address is its IPv4 address, that of the machine on the host network. It is not valid while
	// the pod has none.
	Address netip.Addr
	Ready   bool
	// Stopping says that the pod is deleted, or that one of its containers is about to be stopped.
	// Then others are preferred. Ending says that it gets the stop signal, and no traffic any more.
	Stopping, Ending bool
}

// LocalPort is a port of the machine.
type LocalPort struct {
	Protocol corev1.Protocol
	Port     int32
}

// State is a Service and the pods behind it.
type State struct {
	Service
	// Matched are the pods that its selector chooses, and Endpoints those that get its traffic.
	Matched, Endpoints []Pod
	Ports              []Port
	// Waiting says that no pod gets the traffic, but one is expected soon: new connections wait for it
	// instead of being refused.
	Waiting bool
}

// Port is a port of a Service, and where it leads.
type Port struct {
	corev1.ServicePort
	Targets []netip.AddrPort
	// Local are the ports of the machine that lead there too.
	Local []int32
	// Remote means that a target is not a pod of this node, so its replies may bypass this machine.
	Remote bool
}

// Resolve finds the pods behind the Services. Pods that have ended are left out by the caller.
// listening are the ports of the machine on which its own programs listen: no Service takes them away.
func Resolve(list []Service, pods []Pod, listening map[LocalPort]bool) []State {
	out := make([]State, 0, len(list))
	local := localPorts{listening: listening, pods: pods, taken: map[LocalPort]types.NamespacedName{}}
	for _, s := range list {
		st := State{Service: s}
		st.Problems = slices.Clone(s.Problems)
		st.choosePods(pods)
		for i := range s.Spec.Ports {
			p := Port{ServicePort: s.Spec.Ports[i]}
			for _, e := range st.Endpoints {
				if number := TargetPort(e.Pod, &p.ServicePort); number != 0 {
					p.Targets = append(p.Targets, netip.AddrPortFrom(e.Address, number))
				}
			}
			if len(p.Targets) == 0 && len(st.Endpoints) > 0 {
				st.problem("port %d leads nowhere: no ready pod has a port named %s", p.Port, p.TargetPort.String())
			}
			if len(st.Backends) > 0 {
				st.targetBackends(&p, pods)
			}
			p.Local = local.of(&st, &p)
			st.Ports = append(st.Ports, p)
		}
		out = append(out, st)
	}
	return out
}

// choosePods finds the pods that get the traffic: those that are ready or, when all of these are
// about to stop, even them.
func (s *State) choosePods(pods []Pod) {
	if s.Spec.Type == corev1.ServiceTypeExternalName || len(s.Spec.Selector) == 0 {
		return
	}
	selector := labels.Set(s.Spec.Selector).AsSelectorPreValidated()
	var stopping []Pod
	for _, p := range pods {
		if p.Namespace != s.Namespace || !selector.Matches(labels.Set(p.Labels)) {
			continue
		}
		s.Matched = append(s.Matched, p)
		switch {
		case p.Ending || !p.Address.IsValid() || !p.Ready && !s.Spec.PublishNotReadyAddresses:
		case p.Stopping:
			stopping = append(stopping, p)
		default:
			s.Endpoints = append(s.Endpoints, p)
		}
	}
	if len(s.Endpoints) == 0 {
		s.Endpoints = stopping
	}
}

// Why returns why no pod gets the traffic of a Service, "" when one does.
func (s *State) Why() string {
	switch {
	case len(s.Endpoints) > 0 || len(s.Backends) > 0 || s.Spec.Type == corev1.ServiceTypeExternalName:
		return ""
	case len(s.Spec.Selector) == 0:
		return "no ready endpoint"
	case len(s.Matched) == 0:
		return "no pod in namespace " + s.Namespace + " has the labels " + labels.Set(s.Spec.Selector).String()
	}
	return fmt.Sprintf("%d pods match, and none is ready", len(s.Matched))
}

// TargetPort returns the pod's port for a port of a Service, or 0 if it has none of that name.
func TargetPort(p *corev1.Pod, port *corev1.ServicePort) uint16 {
	if port.TargetPort.Type == intstr.Int {
		return uint16(port.TargetPort.IntVal) //nolint:gosec // it was validated
	}
	for _, list := range [][]corev1.Container{p.Spec.Containers, p.Spec.InitContainers} {
		for i := range list {
			for _, c := range list[i].Ports {
				if c.Name == port.TargetPort.StrVal && protocolOf(c.Protocol) == port.Protocol {
					return uint16(c.ContainerPort) //nolint:gosec // it was validated
				}
			}
		}
	}
	return 0
}

func protocolOf(p corev1.Protocol) corev1.Protocol {
	if p == "" {
		return corev1.ProtocolTCP
	}
	return p
}

// localPorts says which ports of the machine Services can have.
type localPorts struct {
	listening map[LocalPort]bool
	pods      []Pod
	taken     map[LocalPort]types.NamespacedName
}

// of returns the ports of the machine that lead to one of a Service: its node port and, for type
// LoadBalancer, the port itself.
func (l *localPorts) of(s *State, p *Port) []int32 {
	var out []int32
	if p.NodePort != 0 && l.take(s, p, p.NodePort) {
		out = append(out, p.NodePort)
	}
	if s.Spec.Type == corev1.ServiceTypeLoadBalancer && l.take(s, p, p.Port) {
		out = append(out, p.Port)
	}
	return out
}

func (l *localPorts) take(s *State, p *Port, number int32) bool {
	port := LocalPort{p.Protocol, number}
	if other, taken := l.taken[port]; taken {
		s.problem("port %d of the machine leads to Service %s; use another port", number, other)
		return false
	}
	for _, e := range s.Matched {
		if e.Spec.HostNetwork && int32(TargetPort(e.Pod, &p.ServicePort)) == number {
			return false // the pod itself listens there
		}
	}
	for _, other := range l.pods {
		if !slices.ContainsFunc(pod.HostPorts(&other.Spec), func(h pod.HostPort) bool { return h.Protocol == p.Protocol && h.Port == number }) {
			continue
		}
		if !slices.ContainsFunc(s.Matched, func(m Pod) bool { return m.UID == other.UID }) {
			s.problem("port %d of the machine is a host port of pod %s; use another port", number, pod.KeyOf(other.Pod))
		}
		return false // it leads to the pod without a rule
	}
	if l.listening[port] {
		s.problem("a program of the machine listens on port %d, which stays its own; use another port", number)
		return false
	}
	l.taken[port] = pod.KeyOf(s.Service.Service)
	return true
}

// HasRules reports whether traffic of a Service is led by rules, and not by names alone.
func (s *State) HasRules() bool { return s.hasIP() }
