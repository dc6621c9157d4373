package services

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/pod"
)

// Limits on backends, each counted once for every port of its Service. They bound the size of the rules.
const (
	serviceTargetsMax = 1000
	nodeTargetsMax    = 2000
)

// Backend is an endpoint of a Service, as an EndpointSlice lists it.
type Backend struct {
	Address  netip.Addr
	Hostname string
	Ports    []discoveryv1.EndpointPort
}

// Label returns the backend's DNS label below the name of its Service.
func (b Backend) Label() string {
	return cmp.Or(b.Hostname, strings.ReplaceAll(b.Address.String(), ".", "-"))
}

// Port returns the backend's port with the name and protocol of a Service port, or 0.
func (b Backend) Port(p *corev1.ServicePort) uint16 {
	for _, port := range b.Ports {
		if port.Port != nil && *port.Name == p.Name && *port.Protocol == p.Protocol {
			return uint16(*port.Port) //nolint:gosec // it was validated
		}
	}
	return 0
}

// EndpointSliceIndex holds EndpointSlices by the Service that they belong to.
type EndpointSliceIndex map[types.NamespacedName][]*discoveryv1.EndpointSlice

// IndexEndpointSlices indexes valid, defaulted manifests. Endpoints are mirrored to unnamed slices.
func IndexEndpointSlices(endpoints []*corev1.Endpoints, endpointSlices []*discoveryv1.EndpointSlice) EndpointSliceIndex {
	d := EndpointSliceIndex{}
	for _, s := range endpointSlices {
		key := types.NamespacedName{Namespace: s.Namespace, Name: s.Labels[discoveryv1.LabelServiceName]}
		d[key] = append(d[key], s)
	}
	for _, e := range endpoints {
		if e.Labels[discoveryv1.LabelSkipMirror] == "true" {
			continue
		}
		for _, subset := range e.Subsets {
			s := &discoveryv1.EndpointSlice{}
			for _, p := range subset.Ports {
				s.Ports = append(s.Ports, discoveryv1.EndpointPort{Name: &p.Name, Protocol: &p.Protocol, Port: &p.Port})
			}
			for _, a := range subset.Addresses {
				s.Endpoints = append(s.Endpoints, discoveryv1.Endpoint{Addresses: []string{a.IP}, Hostname: &a.Hostname})
			}
			d[pod.KeyOf(e)] = append(d[pod.KeyOf(e)], s)
		}
	}
	return d
}

// AttachBackends sets the backends of the Services that have no selector.
func (d EndpointSliceIndex) AttachBackends(list []Service) {
	remainingTargets := nodeTargetsMax
	for i := range list {
		s := &list[i]
		switch declared := d[pod.KeyOf(s.Service)]; {
		case s.IsAPIServer, s.Spec.Type == corev1.ServiceTypeExternalName:
		case len(s.Spec.Selector) > 0:
			// Endpoints (unnamed slices) get no warning: manifests exported from a cluster contain them, and a cluster
			// overwrites them too.
			if len(declared) > 0 && declared[0].Name != "" {
				s.addProblem("EndpointSlice %s is ignored because the Service has a spec.selector", declared[0].Name)
			}
		case len(declared) == 0:
			s.addProblem("it has no spec.selector and no endpoints; add Endpoints of the same name, or an EndpointSlice with the label %s=%s",
				discoveryv1.LabelServiceName, s.Name)
		default:
			s.chooseBackends(declared)
			ports := max(len(s.Spec.Ports), 1)
			if maxBackends := min(serviceTargetsMax, remainingTargets) / ports; len(s.Backends) > maxBackends {
				s.addProblem("only %d of %d endpoints are used: addresses times ports are limited to %d for a Service and %d for the node",
					maxBackends, len(s.Backends), serviceTargetsMax, nodeTargetsMax)
				s.Backends = s.Backends[:maxBackends]
			}
			remainingTargets -= len(s.Backends) * ports
		}
	}
}

// chooseBackends follows kube-proxy: ready endpoints or, without any, terminating ones that still serve.
func (s *Service) chooseBackends(declared []*discoveryv1.EndpointSlice) {
	var terminating []Backend
	unusable := ""
	for _, slice := range declared {
		for _, e := range slice.Endpoints {
			ip, _ := netip.ParseAddr(e.Addresses[0]) // the API defines no meaning for additional addresses
			b := Backend{Address: ip, Hostname: ptr.Deref(e.Hostname, ""), Ports: slice.Ports}
			switch {
			case !ip.Is4() || slice.AddressType == discoveryv1.AddressTypeFQDN:
				unusable = e.Addresses[0]
			case ptr.Deref(e.Conditions.Ready, true):
				s.Backends = append(s.Backends, b)
			case ptr.Deref(e.Conditions.Serving, true) && ptr.Deref(e.Conditions.Terminating, false):
				terminating = append(terminating, b)
			}
		}
	}
	if unusable != "" {
		s.addProblem("IPv6 and FQDN endpoints, such as %s, are ignored", unusable)
	}
	if len(s.Backends) == 0 {
		s.Backends = terminating
	}
}

// addBackendTargets sets the targets of a port from the backends.
func (s *State) addBackendTargets(p *Port, pods []Pod) {
	for _, b := range s.Backends {
		if number := b.Port(&p.ServicePort); number != 0 {
			p.Targets = append(p.Targets, netip.AddrPortFrom(b.Address, number))
			p.HasRemoteTarget = p.HasRemoteTarget || !s.IsAPIServer &&
				!slices.ContainsFunc(pods, func(local Pod) bool { return local.Address == b.Address })
		}
	}
	slices.SortFunc(p.Targets, netip.AddrPort.Compare)
	p.Targets = slices.Compact(p.Targets)
	if len(p.Targets) == 0 && s.hasIP() {
		s.addProblem("port %d has no target: no ready endpoint has a %s port with the name %q", p.Port, p.Protocol, p.Name)
	}
}
