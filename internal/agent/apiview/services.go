package apiview

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/pod"
)

// addServices adds the Services with their addresses, and the Endpoints and EndpointSlices that controllers would create.
func (p *projection) addServices() {
	mirrored := services.IndexEndpointSlices(objects.OfType[*corev1.Endpoints](p.Objects), nil)
	for i := range p.Services {
		s := &p.Services[i]
		o := objects.Copy(s.Service.Service)
		o.Status = corev1.ServiceStatus{}
		if services.IsPublishedBalancer(o) {
			o.Status.LoadBalancer = p.loadBalancer()
		}
		p.add("v1", apis.KindService, o)
		list := mirrored[pod.KeyOf(o)]
		if len(o.Spec.Selector) > 0 && o.Spec.Type != corev1.ServiceTypeExternalName {
			list = p.slicesOf(s)
			p.add("v1", apis.KindEndpoints, endpointsOf(o, list))
		}
		derived := metav1.ObjectMeta{Namespace: o.Namespace, CreationTimestamp: o.CreationTimestamp, OwnerReferences: ownedBy(o)}
		derived.Labels = apps.Merge(o.Labels, map[string]string{discoveryv1.LabelServiceName: o.Name, discoveryv1.LabelManagedBy: "nodelet.dev"})
		for n, slice := range list {
			slice.ObjectMeta, slice.AddressType = derived, discoveryv1.AddressTypeIPv4
			slice.Name = fmt.Sprintf("%s-nodelet-%d", o.Name, n)
			p.add(discoveryv1.SchemeGroupVersion.String(), apis.KindEndpointSlice, slice)
		}
	}
}

// loadBalancer returns the node's address, if it has one.
func (p *projection) loadBalancer() (status corev1.LoadBalancerStatus) {
	if all := p.Node.Status.Addresses; len(all) > 0 && all[0].Type == corev1.NodeInternalIP {
		status.Ingress = []corev1.LoadBalancerIngress{{IP: all[0].Address}}
	}
	return status
}

// slicesOf returns one slice for each combination of target ports, and an empty one if no pod has an address.
func (p *projection) slicesOf(s *services.State) []*discoveryv1.EndpointSlice {
	byPorts := map[string]*discoveryv1.EndpointSlice{}
	for _, m := range s.SelectedPods {
		if !m.Address.IsValid() {
			continue
		}
		slice := &discoveryv1.EndpointSlice{}
		var numbers strings.Builder
		for i := range s.Spec.Ports {
			port := &s.Spec.Ports[i]
			number := int32(services.TargetPort(m.Pod, port))
			fmt.Fprint(&numbers, number, ",")
			if number != 0 {
				slice.Ports = append(slice.Ports, discoveryv1.EndpointPort{
					Name: &port.Name, Protocol: &port.Protocol, Port: &number, AppProtocol: port.AppProtocol,
				})
			}
		}
		key := numbers.String()
		if byPorts[key] == nil {
			byPorts[key] = slice
		}
		serving := m.Ready && !slices.Contains(s.Standby, m)
		e := discoveryv1.Endpoint{
			Addresses: []string{m.Address.String()}, NodeName: new(p.Node.Name),
			Conditions: discoveryv1.EndpointConditions{
				Ready: new(s.Spec.PublishNotReadyAddresses || serving && !m.Draining), Serving: new(serving), Terminating: new(m.Draining),
			},
			TargetRef: &corev1.ObjectReference{Kind: apis.KindPod, Namespace: m.Namespace, Name: m.Name, UID: m.UID},
		}
		if m.Spec.Hostname != "" && m.Spec.Subdomain == s.Name {
			e.Hostname = &m.Spec.Hostname
		}
		byPorts[key].Endpoints = append(byPorts[key].Endpoints, e)
	}
	var out []*discoveryv1.EndpointSlice
	for _, key := range slices.Sorted(maps.Keys(byPorts)) {
		out = append(out, byPorts[key])
	}
	if len(out) == 0 {
		out = append(out, &discoveryv1.EndpointSlice{})
	}
	return out
}
