package services

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/pod"
)

// Limits on manually defined endpoints, each counted once for every port of its Service. They bound the size of the rules.
const (
	maxEndpointsPerService = 1000
	maxEndpointsPerNode    = 2000
)

// Endpoint is an endpoint of a Service, as an EndpointSlice lists it.
type Endpoint struct {
	Address  netip.Addr
	Hostname string
	Ports    []discoveryv1.EndpointPort
}

// Label returns the endpoint's DNS label below the name of its Service.
func (e Endpoint) Label() string {
	return cmp.Or(e.Hostname, strings.ReplaceAll(e.Address.String(), ".", "-"))
}

// Port returns the endpoint's port with the name and protocol of a Service port, or 0.
func (e Endpoint) Port(p *corev1.ServicePort) uint16 {
	for _, port := range e.Ports {
		if port.Port != nil && *port.Name == p.Name && *port.Protocol == p.Protocol {
			return uint16(*port.Port)
		}
	}
	return 0
}

// EndpointSliceIndex holds EndpointSlices by the Service that they belong to.
type EndpointSliceIndex map[types.NamespacedName][]*discoveryv1.EndpointSlice

// IndexEndpointSlices indexes valid, defaulted manifests. Endpoints are mirrored to unnamed slices.
func IndexEndpointSlices(endpoints []*corev1.Endpoints, endpointSlices []*discoveryv1.EndpointSlice) EndpointSliceIndex {
	index := EndpointSliceIndex{}
	for _, s := range endpointSlices {
		key := types.NamespacedName{Namespace: s.Namespace, Name: s.Labels[discoveryv1.LabelServiceName]}
		index[key] = append(index[key], s)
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
			index[pod.KeyOf(e)] = append(index[pod.KeyOf(e)], s)
		}
	}
	return index
}

// AttachEndpoints sets the endpoints of the Services that have no selector.
func (index EndpointSliceIndex) AttachEndpoints(list []Service) {
	remaining := maxEndpointsPerNode
	for i := range list {
		s := &list[i]
		switch endpointSlices := index[pod.KeyOf(s.Service)]; {
		case s.IsAPIServer, s.Spec.Type == corev1.ServiceTypeExternalName:
		case len(s.Spec.Selector) > 0:
			// Endpoints (unnamed slices) get no warning: manifests exported from a cluster contain them, and a cluster
			// overwrites them too.
			if len(endpointSlices) > 0 && endpointSlices[0].Name != "" {
				s.addProblem("EndpointSlice %s is ignored because the Service has a spec.selector", endpointSlices[0].Name)
			}
		case len(endpointSlices) == 0:
			s.addProblem("it has no spec.selector and no endpoints; add Endpoints of the same name, or an EndpointSlice with the label %s=%s",
				discoveryv1.LabelServiceName, s.Name)
		default:
			s.chooseManualEndpoints(endpointSlices)
			ports := max(len(s.Spec.Ports), 1)
			if limit := min(maxEndpointsPerService, remaining) / ports; len(s.ManualEndpoints) > limit {
				s.addProblem("only %d of %d endpoints are used: addresses times ports are limited to %d for a Service and %d for the node",
					limit, len(s.ManualEndpoints), maxEndpointsPerService, maxEndpointsPerNode)
				s.ManualEndpoints = s.ManualEndpoints[:limit]
			}
			remaining -= len(s.ManualEndpoints) * ports
		}
	}
}

// chooseManualEndpoints follows kube-proxy: ready endpoints or, without any, terminating ones that still serve.
func (s *Service) chooseManualEndpoints(endpointSlices []*discoveryv1.EndpointSlice) {
	var terminating []Endpoint
	unusable := ""
	for _, slice := range endpointSlices {
		for _, e := range slice.Endpoints {
			ip, _ := netip.ParseAddr(e.Addresses[0]) // the API defines no meaning for additional addresses
			b := Endpoint{Address: ip, Hostname: ptr.Deref(e.Hostname, ""), Ports: slice.Ports}
			switch {
			case !ip.Is4() || slice.AddressType == discoveryv1.AddressTypeFQDN:
				unusable = e.Addresses[0]
			case ptr.Deref(e.Conditions.Ready, true):
				s.ManualEndpoints = append(s.ManualEndpoints, b)
			case ptr.Deref(e.Conditions.Serving, true) && ptr.Deref(e.Conditions.Terminating, false):
				terminating = append(terminating, b)
			}
		}
	}
	if unusable != "" {
		s.addProblem("IPv6 and FQDN endpoints, such as %s, are ignored", unusable)
	}
	if len(s.ManualEndpoints) == 0 {
		s.ManualEndpoints = terminating
	}
}

// addManualEndpoints adds the manually defined endpoints to a port.
func (s *State) addManualEndpoints(p *Port, pods []Pod) {
	for _, b := range s.ManualEndpoints {
		if number := b.Port(&p.ServicePort); number != 0 {
			p.Endpoints = append(p.Endpoints, netip.AddrPortFrom(b.Address, number))
			p.HasRemoteEndpoint = p.HasRemoteEndpoint || !s.IsAPIServer &&
				!slices.ContainsFunc(pods, func(local Pod) bool { return local.Address == b.Address })
		}
	}
	slices.SortFunc(p.Endpoints, netip.AddrPort.Compare)
	p.Endpoints = slices.Compact(p.Endpoints)
	if len(p.Endpoints) == 0 && s.hasIP() {
		s.addOutage(fmt.Sprintf("port %d has no target: no ready endpoint has a %s port with the name %q", p.Port, p.Protocol, p.Name),
			"give both ports the same name and protocol")
	}
}
