package dns

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/miekg/dns"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/network/services"
)

var self = netip.MustParseAddr("10.96.0.10")

func testZone() *Zone { return NewZone("Cluster.Local", testStates()) }

func testStates() []services.State {
	labels := map[string]string{"app": "db"}
	service := func(name, clusterIP string, selector map[string]string, endpoints ...services.Endpoint) services.Service {
		return services.Service{ManualEndpoints: endpoints, Service: &corev1.Service{
			Namespace: "shop", Name: name,
			Spec: corev1.ServiceSpec{ClusterIP: clusterIP, Selector: selector, Ports: []corev1.ServicePort{
				{Name: "sql", Protocol: corev1.ProtocolTCP, Port: 80, TargetPort: intstr.FromInt32(5432)},
			}},
		}}
	}
	alias := func(name, target string) services.Service {
		s := service(name, "", nil)
		s.Spec.Type, s.Spec.ExternalName = corev1.ServiceTypeExternalName, target
		return s
	}
	pod := func(hostname, ip string, ready bool) services.Pod {
		return services.Pod{Address: netip.MustParseAddr(ip), Ready: ready, Pod: &corev1.Pod{
			Namespace: "shop", Labels: labels, Spec: corev1.PodSpec{Hostname: hostname, Subdomain: "db"},
		}}
	}
	var many []services.Endpoint
	for i := range byte(200) {
		many = append(many, services.Endpoint{Address: netip.AddrFrom4([4]byte{198, 51, 100, i})})
	}
	peers := service("peers", "None", map[string]string{"app": "peer"})
	peers.Spec.PublishNotReadyAddresses = true
	terminating, front := pod("last", "10.1.0.5", false), pod("", "10.1.0.6", true)
	terminating.Labels, terminating.Spec.Subdomain, terminating.Draining, terminating.Terminating = peers.Spec.Selector, "peers", true, true
	front.Labels = map[string]string{"app": "front"}
	states := services.Resolve([]services.Service{
		peers, service("front", "10.96.1.2", front.Labels), service("read", "10.96.1.3", labels),
		service("web", "10.96.1.1", nil), service("db", "None", labels), service("empty", "None", map[string]string{"app": "none"}),
		service("unallocated", "", labels), service("many", "None", nil, many...),
		service("manual", "None", nil, services.Endpoint{
			Address: netip.MustParseAddr("192.0.2.7"), Hostname: "one",
			Ports: []discoveryv1.EndpointPort{{Name: new("sql"), Protocol: new(corev1.ProtocolTCP), Port: new(int32(7))}},
		}),
		alias("out", "www.example.test"), alias("in", "web.shop.svc"), alias("loop", "loop.shop.svc.cluster.local."),
		alias("full", web), alias("dangling", "gone.shop.svc"),
	}, []services.Pod{
		terminating, front,
		pod("db-0", "10.1.0.2", true), pod("db-1", "10.1.0.3", false), pod("", "10.1.0.4", true), pod("", "10.1.0.4", true),
	}, nil)
	return services.WithDNS(states, self)
}

// summary returns the code and the data of the records, with @ for the domain of the namespace.
func summary(rcode int, sections ...[]dns.RR) string {
	out := []string{dns.RcodeToString[rcode]}
	for _, section := range sections {
		for _, r := range section {
			if _, is := r.(*dns.SOA); is {
				out = append(out, "SOA")
			} else {
				out = append(out, strings.TrimPrefix(r.String(), r.Header().String()))
			}
		}
	}
	return strings.ReplaceAll(strings.Join(out, ", "), ".shop.svc.cluster.local.", "@")
}

func TestLookupFollowsTheSpecification(t *testing.T) {
	z := testZone()
	for question, want := range map[string]string{
		"A web@":                             "NOERROR, 10.96.1.1",
		"A WeB@":                             "NOERROR, 10.96.1.1",
		"AAAA web@":                          "NOERROR, SOA",
		"SRV _sql._tcp.web@":                 "NOERROR, 0 100 80 web@, 10.96.1.1",
		"SRV _sql._udp.web@":                 "NXDOMAIN, SOA",
		"PTR 1.1.96.10.in-addr.arpa.":        "NOERROR, web@",
		"A db@":                              "NOERROR, 10.1.0.2, 10.1.0.4",
		"A db-0.db@":                         "NOERROR, 10.1.0.2",
		"A db-1.db@":                         "NXDOMAIN, SOA",
		"SRV _sql._tcp.db@":                  "NOERROR, 0 100 5432 db-0.db@, 0 100 5432 10-1-0-4.db@, 10.1.0.2, 10.1.0.4",
		"PTR 2.0.1.10.in-addr.arpa.":         "NOERROR, db-0.db@",
		"SRV manual@":                        "NOERROR, 0 100 7 one.manual@, 192.0.2.7",
		"SRV _sql._tcp.peers@":               "NOERROR, 0 100 5432 last.peers@, 10.1.0.5",
		"PTR 6.0.1.10.in-addr.arpa.":         "NOERROR, 10-1-0-6.front@",
		"AAAA fd00--9.a.pod.cluster.local.":  "NOERROR, fd00::9",
		"A shop.pod.cluster.local.":          "NOERROR, SOA",
		"SRV db-0.db@":                       "NOERROR, 0 100 5432 db-0.db@, 10.1.0.2",
		"A empty@":                           "NXDOMAIN, SOA",
		"A unallocated@":                     "NXDOMAIN, SOA",
		"A out@":                             "NOERROR, www.example.test. -> www.example.test.",
		"CNAME out@":                         "NOERROR, www.example.test.",
		"A in@":                              "NOERROR, web@, 10.96.1.1",
		"A dangling@":                        "NXDOMAIN, gone@, SOA",
		"A loop@":                            "SERVFAIL",
		"A shop.svc.cluster.local.":          "NOERROR, SOA",
		"A other.svc.cluster.local.":         "NXDOMAIN, SOA",
		"A 10-1-0-9.shop.pod.cluster.local.": "NOERROR, 10.1.0.9",
		"A 10-1-0.shop.pod.cluster.local.":   "NXDOMAIN, SOA",
		"TXT dns-version.cluster.local.":     `NOERROR, "1.1.0"`,
		"NS cluster.local.":                  "NOERROR, kube-dns.kube-system.svc.cluster.local.",
		"PTR 10.0.96.10.in-addr.arpa.":       "NOERROR, kube-dns.kube-system.svc.cluster.local.",
		"PTR 9.2.0.192.in-addr.arpa.":        "NOERROR -> 9.2.0.192.in-addr.arpa.",
		"A notcluster.local.":                "NOERROR -> notcluster.local.",
	} {
		kind, name, _ := strings.Cut(strings.ReplaceAll(question, "@", ".shop.svc.cluster.local."), " ")
		r := z.lookup(name, dns.StringToType[kind])
		got := summary(r.rcode, r.answer, r.authority, r.extra)
		if r.forwardName != "" {
			got += " -> " + r.forwardName
		}
		require.Equal(t, want, got, question)
		if len(r.answer) > 0 {
			require.Equal(t, name, r.answer[0].Header().Name)
		}
	}
}
