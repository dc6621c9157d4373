package services

import (
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/kubernetes/pkg/kubelet/envvars"

	"nodelet.dev/nodelet/internal/pod"
)

// Env returns the Service environment variables of a namespace.
func Env(list []Service, namespace string) []corev1.EnvVar {
	var visible []*corev1.Service
	for i := range list {
		if s := &list[i]; s.Namespace == namespace && s.hasIP() && !s.IsAPIServer { // pods without a token must not try in-cluster config
			visible = append(visible, s.Service)
		}
	}
	return envvars.FromServices(visible)
}

// ClusterEnv returns the environment variables for the cluster's Services: the API server's and, with
// enableServiceLinks, those in the pod's namespace.
func ClusterEnv(list []*corev1.Service, p *corev1.Pod) []corev1.EnvVar {
	const apiServer = "kubernetes"
	links := p.Spec.EnableServiceLinks == nil || *p.Spec.EnableServiceLinks
	var visible []*corev1.Service
	for _, s := range list {
		if s.Annotations[pod.SourceAnnotation] != pod.ClusterSource {
			continue
		}
		isAPIServer := s.Namespace == corev1.NamespaceDefault && s.Name == apiServer
		if isAPIServer || links && s.Namespace == p.Namespace && s.Name != apiServer {
			visible = append(visible, s)
		}
	}
	return envvars.FromServices(visible)
}

// Names are the hostnames of Services and their endpoints.
type Names struct {
	domain  string
	entries []entry
}

// entry is an address and its name inside a namespace, such as redis or db-0.db.
type entry struct {
	address         netip.Addr
	name, namespace string
}

// NamesOf returns the names of Services. domain is that of the cluster, and resolved has the addresses
// of the names that ExternalNames returns.
func NamesOf(states []State, domain string, resolved map[string][]netip.Addr) Names {
	n := Names{domain: domain}
	// A reverse lookup returns the first line with the address, so hostnames precede all Service names.
	for i := range states {
		n.addHostnames(&states[i])
	}
	named := map[netip.Addr]bool{}
	for _, e := range n.entries {
		named[e.address] = true
	}
	for i := range states {
		n.addService(&states[i], named)
	}
	clusterEntries := slices.Clone(n.entries)
	for i := range states {
		s := &states[i]
		if s.Spec.Type != corev1.ServiceTypeExternalName {
			continue
		}
		target := externalName(s.Service.Service)
		for _, e := range clusterEntries {
			if target == e.name+"."+e.namespace+".svc" || target == e.name+"."+e.namespace+".svc."+domain {
				n.add(s, s.Name, e.address)
			}
		}
		for _, ip := range resolved[target] {
			n.add(s, s.Name, ip)
		}
	}
	return n
}

// DNSEndpoints returns the endpoints that have DNS records. With publishNotReadyAddresses these include terminating
// pods, which their peers must still find although they get no new traffic.
func (s *State) DNSEndpoints() []Endpoint {
	out := slices.Clone(s.ManualEndpoints)
	// Whether a pod listens does not affect its records.
	pods := slices.Concat(
		slices.DeleteFunc(slices.Clone(s.Endpoints), func(p Pod) bool { return p.Terminating }),
		slices.DeleteFunc(slices.Clone(s.Standby), func(p Pod) bool { return !p.Starting }))
	if s.Spec.PublishNotReadyAddresses {
		pods = s.SelectedPods
	}
	for _, p := range pods {
		if !p.Address.IsValid() {
			continue
		}
		e := Endpoint{Address: p.Address}
		if p.Spec.Subdomain == s.Name {
			e.Hostname = p.Spec.Hostname
		}
		for i := range s.Spec.Ports {
			port := &s.Spec.Ports[i]
			e.Ports = append(e.Ports, discoveryv1.EndpointPort{
				Name: &port.Name, Protocol: &port.Protocol, Port: new(int32(TargetPort(p.Pod, port))),
			})
		}
		out = append(out, e)
	}
	return out
}

// addHostnames adds the names of the endpoints that have a hostname.
func (n *Names) addHostnames(s *State) {
	for _, b := range s.ManualEndpoints {
		if b.Hostname != "" && !s.hasIP() {
			n.add(s, b.Hostname+"."+s.Name, b.Address)
		}
	}
	for _, p := range s.SelectedPods {
		if p.Spec.Subdomain == s.Name && p.Spec.Hostname != "" && p.Address.IsValid() {
			n.add(s, p.Spec.Hostname+"."+s.Name, p.Address)
		}
	}
}

// addService adds the name of a Service. If it is headless, endpoints that are not yet named get a generated name first.
func (n *Names) addService(s *State, named map[netip.Addr]bool) {
	if ip, err := netip.ParseAddr(s.Spec.ClusterIP); err == nil {
		n.add(s, s.Name, ip)
		return
	}
	published := s.DNSEndpoints()
	for _, b := range published {
		if !named[b.Address] {
			named[b.Address] = true
			n.add(s, b.Label()+"."+s.Name, b.Address)
		}
	}
	for _, b := range published {
		n.add(s, s.Name, b.Address)
	}
}

func (n *Names) add(s *State, name string, address netip.Addr) {
	n.entries = append(n.entries, entry{address, name, s.Namespace})
}

func externalName(s *corev1.Service) string {
	return strings.ToLower(strings.TrimSuffix(s.Spec.ExternalName, "."))
}

// ExternalNames returns the sorted ExternalName targets outside the cluster domain.
func ExternalNames(list []Service, domain string) []string {
	var out []string
	for _, s := range list {
		if s.Spec.Type != corev1.ServiceTypeExternalName {
			continue
		}
		if name := externalName(s.Service); !strings.HasSuffix(name, ".svc") && !strings.HasSuffix(name, ".svc."+domain) {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// lineMax is the longest hosts file line that every C library accepts.
const lineMax = 500

// Hosts returns the names as lines of the hosts files of a namespace, which has short names for its
// own Services.
func (n Names) Hosts(namespace string) string {
	var b strings.Builder
	for _, e := range n.entries {
		short := e.name + "." + e.namespace
		names := []string{short + ".svc", short}
		if n.domain != "" {
			names = slices.Insert(names, 0, short+".svc."+n.domain)
		}
		if e.namespace == namespace {
			names = append(names, e.name)
		}
		length := lineMax + 1
		for _, name := range names {
			if length += 1 + len(name); length > lineMax {
				if b.Len() > 0 {
					b.WriteByte('\n')
				}
				b.WriteString(e.address.String())
				length = len(e.address.String()) + 1 + len(name)
			}
			b.WriteString("\t" + name)
		}
	}
	if b.Len() > 0 {
		b.WriteByte('\n')
	}
	return b.String()
}
