package proxy

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"sigs.k8s.io/knftables"

	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/pod"
)

const (
	chainAPIClients = "api-clients"
	apiPortName     = "https"
)

// newAPIService returns the default/kubernetes Service, without a ClusterIP.
func (p *Proxy) newAPIService() *corev1.Service {
	return &corev1.Service{
		Namespace: corev1.NamespaceDefault, Name: "kubernetes", Labels: map[string]string{"component": "apiserver", "provider": "kubernetes"},
		Spec: corev1.ServiceSpec{
			Type: corev1.ServiceTypeClusterIP, SessionAffinity: corev1.ServiceAffinityNone,
			Ports: []corev1.ServicePort{{Name: apiPortName, Protocol: corev1.ProtocolTCP, Port: 443, TargetPort: intstr.FromInt32(p.APIPort)}},
		},
	}
}

// withAPIService appends the kubernetes Service, unless the API is disabled or a manifest already defines it.
func (p *Proxy) withAPIService(list []*corev1.Service) []*corev1.Service {
	if p.APIPort == 0 {
		return list
	}
	api := p.newAPIService()
	if slices.ContainsFunc(list, func(s *corev1.Service) bool { return pod.KeyOf(s) == pod.KeyOf(api) }) {
		return list
	}
	return append(slices.Clip(list), api)
}

func isAPI(s services.Service) bool { return s.IsAPIServer }

// withAPIEndpoint points the kubernetes Service at APIAddress.
func (p *Proxy) withAPIEndpoint(list []services.Service) []services.Service {
	if i := slices.IndexFunc(list, isAPI); i >= 0 {
		list = slices.Clone(list)
		list[i].ManualEndpoints = []services.Endpoint{{
			Address: p.APIAddress(),
			Ports:   []discoveryv1.EndpointPort{{Name: new(apiPortName), Protocol: new(corev1.ProtocolTCP), Port: &p.APIPort}},
		}}
	}
	return list
}

// APIAddress returns the host address at which pods reach the API. It prefers the pod network's gateway, because
// watches stall when the address of their connection is removed.
func (p *Proxy) APIAddress() netip.Addr {
	return cmp.Or(p.Host.Addresses().ContainerGateway, firstIPv4(p.Host.NodeIPs()), netip.AddrFrom4([4]byte{127, 0, 0, 1}))
}

// APIService returns the kubernetes Service. If the node does not proxy it, the host's address and port replace its
// ClusterIP and port.
func (p *Proxy) APIService() *corev1.Service {
	list := p.activeServices()
	if i := slices.IndexFunc(list, isAPI); i >= 0 && list[i].Spec.ClusterIP != "" {
		return list[i].Service
	}
	s := p.newAPIService()
	s.Spec.ClusterIP, s.Spec.Ports[0].Port = p.APIAddress().String(), p.APIPort
	return s
}

// APIEndpoints returns the Endpoints of the kubernetes Service, or nil if the node does not serve it.
func (p *Proxy) APIEndpoints() *corev1.Endpoints {
	if !slices.ContainsFunc(p.activeServices(), isAPI) {
		return nil
	}
	return &corev1.Endpoints{ObjectMeta: p.newAPIService().ObjectMeta, Subsets: []corev1.EndpointSubset{{
		Addresses: []corev1.EndpointAddress{{IP: p.APIAddress().String()}},
		Ports:     []corev1.EndpointPort{{Name: apiPortName, Protocol: corev1.ProtocolTCP, Port: p.APIPort}},
	}}}
}

// writeAPIIsolation rejects connections from other hosts to the pod-facing API port, including those DNATed by a
// Service.
func (a Access) writeAPIIsolation(tx *tableContents) {
	a.writeLocalClientChain(tx, chainAPIClients, "accept")
	tx.Add(&knftables.Rule{Chain: chainAPIClients, Rule: "reject"})
	tx.addBaseChain("api-input", knftables.FilterType, knftables.InputHook, knftables.FilterPriority,
		fmt.Sprintf(`tcp dport %d iifname != "lo" goto %s`, a.APIPort, chainAPIClients))
}
