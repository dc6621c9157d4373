package proxy

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/network/services"
)

// List returns the node's Services with their endpoints.
func (p *Proxy) List() agentapi.ServiceList {
	f := p.snapshot.Load()
	out := agentapi.ServiceList{Problem: cmp.Or(p.DisabledReason, f.problem), Items: []agentapi.ServiceState{}}
	if f.otherProxy.Exists() && p.DisabledReason == "" {
		out.Problem = p.outageBy(f.otherProxy).String()
	}
	for _, s := range p.States() {
		out.Items = append(out.Items, stateOf(&s, p.Host.NodeIPs()))
	}
	return out
}

// Outages returns the Services that have a destination and an outage, and why the rules of all Services cannot be applied, or "".
func (p *Proxy) Outages() (list []services.Service, rulesError string) {
	f := p.snapshot.Load()
	if len(p.activeServices()) == 0 { // no Service depends on the rules
		return f.outages, ""
	}
	return f.outages, f.problem
}

func stateOf(s *services.State, nodeIPs []string) agentapi.ServiceState {
	out := agentapi.ServiceState{
		Namespace: s.Namespace, Name: s.Name, Type: string(s.Spec.Type), ClusterIP: s.Spec.ClusterIP, Ports: []string{}, Endpoints: []string{},
		Message: s.NoEndpointsReason(), Problems: s.Problems,
	}
	allocation := s.Allocation()
	out.NodePorts, out.BalancerPorts = allocation.NodePorts, allocation.BalancerPorts
	switch {
	case services.IsPublishedBalancer(s.Service.Service):
		if ip := firstIPv4(nodeIPs); ip.IsValid() && !ip.IsLoopback() { // Services are served on neither IPv6 nor loopback
			out.External = ip.String()
		}
	case s.Spec.Type == corev1.ServiceTypeExternalName:
		out.External = s.Spec.ExternalName
	default:
	}
	for _, p := range s.Ports {
		text := strconv.Itoa(int(p.Port))
		if p.NodePort != 0 {
			text += fmt.Sprintf(":%d", p.NodePort)
		}
		out.Ports = append(out.Ports, text+"/"+string(p.Protocol))
		if slices.Contains(p.NodePorts, p.Port) {
			out.Published = append(out.Published, agentapi.PublishedPort{Port: p.Port, Protocol: p.Protocol})
		} else if len(p.NodePorts) > 0 {
			out.Published = append(out.Published, agentapi.PublishedPort{Port: p.NodePorts[0], Protocol: p.Protocol})
		}
		for _, t := range p.Endpoints {
			out.Endpoints = append(out.Endpoints, t.String())
		}
	}
	if len(s.Ports) == 0 {
		for _, e := range s.Endpoints {
			out.Endpoints = append(out.Endpoints, e.Address.String())
		}
	}
	if len(out.Endpoints) == 0 && !s.HasRules() {
		for _, b := range s.ManualEndpoints {
			out.Endpoints = append(out.Endpoints, b.Address.String())
		}
	}
	return out
}
