package services

import (
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// The range of node ports, as in Kubernetes.
const (
	firstNodePort = 30000
	lastNodePort  = 32767
)

// CheckNodePort returns an error if a port is outside the range of node ports.
func CheckNodePort(port int32) error {
	if port < firstNodePort || port > lastNodePort {
		return fmt.Errorf("%s; %s", outOfRange(port), useLoadBalancer)
	}
	return nil
}

const useLoadBalancer = "type LoadBalancer gives a Service its own port on the machine"

func outOfRange(port int32) string {
	return fmt.Sprintf("nodePort %d is not between %d and %d", port, firstNodePort, lastNodePort)
}

// staticAddresses is the size of the band at the start of the range that is reserved for explicit clusterIPs.
const staticAddresses = 256

// Allocation is a Service's ClusterIP and its ports on the host. They are stable while the Service exists.
type Allocation struct {
	ClusterIP string `json:"clusterIP,omitempty"`
	// NodePorts are keyed by Service port, such as TCP/80.
	NodePorts map[string]int32 `json:"nodePorts,omitempty"`
	// BalancerPorts are the ports of a LoadBalancer that it also has on the host, such as TCP/80.
	BalancerPorts []string `json:"balancerPorts,omitempty"`
}

// Service is a Service with the address and the node ports that it has on this node.
type Service struct {
	*corev1.Service
	// ManualEndpoints get the traffic of a Service without a selector.
	ManualEndpoints []Endpoint
	// balancerPorts is [Allocation.BalancerPorts].
	balancerPorts []string
	// Problems are messages for the user.
	Problems []string
	// Outages are the Problems that keep connections from the endpoints.
	Outages []Outage
	// TakenPorts are the ports of the host that the Service asks for, and that another Service has.
	TakenPorts []TakenPort
	// IsAPIServer marks the Service for the agent's built-in Kubernetes API. It has no manifest.
	IsAPIServer bool
}

// Ranges constrains the allocation of ClusterIPs.
type Ranges struct {
	// ClusterIPs is a range of IPv4 addresses.
	ClusterIPs netip.Prefix
	// Networks are the host's networks, whose addresses are never allocated.
	Networks []netip.Prefix
}

func (r Ranges) inNetwork(ip netip.Addr) bool {
	return slices.ContainsFunc(r.Networks, func(p netip.Prefix) bool { return p.Contains(ip) })
}

// Allocate assigns ClusterIPs and the host's ports to defaulted Services, and returns them in order. Stored allocations take
// precedence over requests, so a new Service takes nothing from one that is serving.
func Allocate(list []*corev1.Service, stored map[types.NamespacedName]Allocation, r Ranges) []Service {
	a := allocator{Ranges: r, ips: map[netip.Addr]types.NamespacedName{}, ports: map[LocalPort]types.NamespacedName{}}
	out := make([]Service, 0, len(list))
	for _, s := range list {
		out = append(out, Service{Service: unallocated(s)})
	}
	for _, pass := range []func(s *Service, desired *corev1.Service, stored Allocation){a.restore, a.request, a.keep, a.balance, a.choose} {
		for i, desired := range list {
			pass(&out[i], desired, stored[pod.KeyOf(desired)])
		}
	}
	return out
}

// Allocation returns the allocation to store.
func (s *Service) Allocation() Allocation {
	out := Allocation{BalancerPorts: slices.Sorted(slices.Values(s.balancerPorts))}
	if s.hasIP() {
		out.ClusterIP = s.Spec.ClusterIP
	}
	for i := range s.Spec.Ports {
		if p := &s.Spec.Ports[i]; p.NodePort != 0 {
			if out.NodePorts == nil {
				out.NodePorts = map[string]int32{}
			}
			out.NodePorts[portKey(p)] = p.NodePort
		}
	}
	return out
}

func (s *Service) hasIP() bool {
	return s.Spec.ClusterIP != "" && s.Spec.ClusterIP != corev1.ClusterIPNone
}

func (s *Service) hasBalancerPort(p *corev1.ServicePort) bool {
	return slices.Contains(s.balancerPorts, portKey(p))
}

func (s *Service) addProblem(format string, args ...any) {
	s.Problems = append(s.Problems, fmt.Sprintf(format, args...))
}

// Outage says why an address or a port of a Service does not lead to its endpoints, and what to do about it.
type Outage struct {
	Cause, Remedy string
	// AffectsAllPorts is false for the outage of a single port.
	AffectsAllPorts bool
}

func (o Outage) String() string { return o.Cause + "; " + o.Remedy }

// LacksAllPorts reports whether the outages leave the Service no port that works.
func (s *Service) LacksAllPorts() bool {
	return len(s.Outages) >= len(s.Spec.Ports) || slices.ContainsFunc(s.Outages, func(o Outage) bool { return o.AffectsAllPorts })
}

func (s *Service) addOutage(cause, remedy string) {
	outage := Outage{Cause: cause, Remedy: remedy}
	s.Outages, s.Problems = append(s.Outages, outage), append(s.Problems, outage.String())
}

func portKey(p *corev1.ServicePort) string { return fmt.Sprintf("%s/%d", p.Protocol, p.Port) }

// unallocated returns a copy without the requested ClusterIP and node ports.
func unallocated(s *corev1.Service) *corev1.Service {
	out := *s
	if wantsIP(s) {
		out.Spec.ClusterIP, out.Spec.ClusterIPs = "", nil
	}
	out.Spec.Ports = slices.Clone(s.Spec.Ports)
	for i := range out.Spec.Ports {
		out.Spec.Ports[i].NodePort = 0
	}
	return &out
}

func wantsIP(s *corev1.Service) bool {
	return s.Spec.Type != corev1.ServiceTypeExternalName && s.Spec.ClusterIP != corev1.ClusterIPNone
}

// IsPublishedBalancer reports whether a Service is a LoadBalancer that may have ports of the host.
func IsPublishedBalancer(s *corev1.Service) bool {
	return s.Spec.Type == corev1.ServiceTypeLoadBalancer && s.Annotations[pod.UnpublishedAnnotation] == ""
}

func wantsNodePort(s *corev1.Service, p *corev1.ServicePort) bool {
	switch {
	case s.Spec.Type == corev1.ServiceTypeNodePort:
		return true
	case IsPublishedBalancer(s):
		allocate := s.Spec.AllocateLoadBalancerNodePorts
		return allocate == nil || *allocate || p.NodePort != 0
	default:
		return false
	}
}

// allocator maps addresses and ports to their owners.
type allocator struct {
	Ranges
	ips   map[netip.Addr]types.NamespacedName
	ports map[LocalPort]types.NamespacedName
}

func (a *allocator) takeIP(s *Service, ip netip.Addr) bool {
	if _, taken := a.ips[ip]; taken || !a.ClusterIPs.Contains(ip) {
		return false
	}
	a.ips[ip] = pod.KeyOf(s.Service)
	s.Spec.ClusterIP, s.Spec.ClusterIPs = ip.String(), []string{ip.String()}
	return true
}

func (a *allocator) takePort(s *Service, i int, port int32) bool {
	p := &s.Spec.Ports[i]
	local := LocalPort{p.Protocol, port}
	if _, taken := a.ports[local]; taken || CheckNodePort(port) != nil {
		return false
	}
	a.ports[local] = pod.KeyOf(s.Service)
	p.NodePort = port
	return true
}

// takeBalancerPort gives a LoadBalancer one of its ports on the host, unless another Service has that. A port that
// equals its own node port is on the host already.
func (a *allocator) takeBalancerPort(s *Service, p *corev1.ServicePort) {
	if !IsPublishedBalancer(s.Service) || s.hasBalancerPort(p) || p.NodePort == p.Port {
		return
	}
	local := LocalPort{p.Protocol, p.Port}
	if holder, taken := a.ports[local]; taken {
		s.addTakenPort(local, fmt.Sprintf("host port %d is used by Service %s", p.Port, holder), "use another port")
		return
	}
	a.ports[local] = pod.KeyOf(s.Service)
	s.balancerPorts = append(s.balancerPorts, portKey(p))
}

// requestsIP reports whether a Service specifies a ClusterIP in this node's range. Any other address is assumed to come
// from a manifest exported from a cluster, and is reallocated.
func (a *allocator) requestsIP(s *corev1.Service) bool {
	ip, err := netip.ParseAddr(s.Spec.ClusterIP)
	return err == nil && a.ClusterIPs.Contains(ip)
}

// restore restores the stored allocation, unless the spec now requests another.
func (a *allocator) restore(s *Service, desired *corev1.Service, stored Allocation) {
	if ip, err := netip.ParseAddr(stored.ClusterIP); err == nil && wantsIP(desired) &&
		(!a.requestsIP(desired) || desired.Spec.ClusterIP == stored.ClusterIP) {
		a.takeIP(s, ip)
	}
	for i := range desired.Spec.Ports {
		p := &desired.Spec.Ports[i]
		had, hadBalancerPort := stored.NodePorts[portKey(p)], slices.Contains(stored.BalancerPorts, portKey(p))
		if hadBalancerPort && p.NodePort == p.Port { // it now requests as its node port what it already has
			had = p.Port
		}
		if had != 0 && wantsNodePort(desired, p) && (p.NodePort == 0 || p.NodePort == had) {
			a.takePort(s, i, had)
		}
		if hadBalancerPort {
			a.takeBalancerPort(s, &s.Spec.Ports[i])
		}
	}
}

// request allocates the values in the spec, or records a problem.
func (a *allocator) request(s *Service, desired *corev1.Service, _ Allocation) {
	switch ip, err := netip.ParseAddr(desired.Spec.ClusterIP); {
	case err != nil || !wantsIP(desired):
	case !a.requestsIP(desired):
		s.addProblem("spec.clusterIP %s is not in services.clusterIPRange %s; another address is allocated", ip, a.ClusterIPs)
	case !s.hasIP() && !a.takeIP(s, ip):
		s.addOutage(fmt.Sprintf("spec.clusterIP %s belongs to Service %s", ip, a.ips[ip]), "leave it out to get another one")
	}
	for i := range desired.Spec.Ports {
		p := &desired.Spec.Ports[i]
		if p.NodePort == 0 || !wantsNodePort(desired, p) || s.Spec.Ports[i].NodePort != 0 || a.takePort(s, i, p.NodePort) {
			continue
		}
		local := LocalPort{p.Protocol, p.NodePort}
		if holder, taken := a.ports[local]; taken {
			s.addTakenPort(local, fmt.Sprintf("nodePort %d belongs to Service %s", p.NodePort, holder), "leave it out to get another one")
			continue
		}
		s.addOutage(outOfRange(p.NodePort), useLoadBalancer)
	}
}

// keep leaves a Service with what it had if its request was refused, as a cluster does by rejecting the edit.
func (a *allocator) keep(s *Service, desired *corev1.Service, stored Allocation) {
	if ip, err := netip.ParseAddr(stored.ClusterIP); err == nil && wantsIP(desired) && !s.hasIP() {
		a.takeIP(s, ip)
	}
	for i := range desired.Spec.Ports {
		p := &desired.Spec.Ports[i]
		if had := stored.NodePorts[portKey(p)]; had != 0 && wantsNodePort(desired, p) && s.Spec.Ports[i].NodePort == 0 {
			a.takePort(s, i, had)
		}
	}
}

// balance gives a LoadBalancer the ports that it does not have yet, or records a problem.
func (a *allocator) balance(s *Service, _ *corev1.Service, _ Allocation) {
	if field := s.Annotations[pod.UnpublishedAnnotation]; field != "" {
		s.addProblem("not published on the machine, because %s is not supported; see nodelet status", field)
	}
	for i := range s.Spec.Ports {
		a.takeBalancerPort(s, &s.Spec.Ports[i])
	}
}

// choose allocates the remaining values. The search starts at a hash of the name, so a node that lost its state usually
// picks the same ones.
func (a *allocator) choose(s *Service, desired *corev1.Service, _ Allocation) {
	if wantsIP(desired) && !a.requestsIP(desired) && !s.hasIP() && !a.chooseIP(s) {
		s.addOutage(fmt.Sprintf("no address is free in %s", a.ClusterIPs), "set a larger services.clusterIPRange in the configuration")
	}
	for i := range desired.Spec.Ports {
		p := &desired.Spec.Ports[i]
		if p.NodePort != 0 || !wantsNodePort(desired, p) || s.Spec.Ports[i].NodePort != 0 {
			continue
		}
		const size = lastNodePort - firstNodePort + 1
		begin := hash(s.Namespace, s.Name, portKey(p)) % size
		found := false
		for n := uint32(0); n < size && !found; n++ {
			found = a.takePort(s, i, int32(firstNodePort+(begin+n)%size))
		}
		if !found {
			s.addOutage(fmt.Sprintf("no node port is free for port %d", p.Port), "delete a Service that has node ports")
		}
	}
}

func (a *allocator) chooseIP(s *Service) bool {
	size := uint32(1)<<min(32-a.ClusterIPs.Bits(), 24) - 1 // excludes the broadcast address
	first := uint32(staticAddresses)
	if size <= 2*staticAddresses {
		first = 1
	}
	if size <= first {
		return false
	}
	begin := hash(s.Namespace, s.Name) % (size - first)
	for n := range size - first {
		ip := offset(a.ClusterIPs.Masked().Addr(), first+(begin+n)%(size-first))
		if !a.inNetwork(ip) && a.takeIP(s, ip) {
			return true
		}
	}
	return false
}

// offset returns the IPv4 address that is n after another.
func offset(ip netip.Addr, n uint32) netip.Addr {
	b := ip.As4()
	binary.BigEndian.PutUint32(b[:], binary.BigEndian.Uint32(b[:])+n)
	return netip.AddrFrom4(b)
}

func hash(parts ...string) uint32 {
	h := fnv.New32a()
	for _, p := range parts {
		_, _ = h.Write([]byte(p + "/")) // it never fails
	}
	return h.Sum32()
}
