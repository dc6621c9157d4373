package dns

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/test/needs"
)

var coreDNS = flag.String("coredns", "", "the CoreDNS binary for TestInteropCoreDNS")

// corefile is kubeadm's, on loopback and without the HTTP listeners. The first upstream is dead.
const corefile = `.:%d {
	bind 127.0.0.1
	errors
	kubernetes cluster.local in-addr.arpa ip6.arpa {
		endpoint %s
		pods insecure
		fallthrough in-addr.arpa ip6.arpa
		ttl 30
	}
	forward . 127.0.0.2:%[3]d 127.0.0.1:%[3]d {
		max_concurrent 1000
	}
	cache 30 {
		disable success cluster.local
		disable denial cluster.local
	}
	loop
	reload
	loadbalance
}
`

// comparedQueries has a record type and names on each line. @ is the domain of the namespace.
const comparedQueries = `A full@ web@ web.other.svc.cluster.local. web.svc.cluster.local.
A WeB@ db@ db-0.db@ db-1.db@ 10-1-0-4.db@ 10-1-0-2.db@ 10-1-0-6.front@ peers@ last.peers@ empty@ gone@
A manual@ one.manual@ many@ out@ in@ dangling@ loop@ *@ _sql._tcp.web@ cluster.local. svc.cluster.local. pod.cluster.local.
A shop.svc.cluster.local. other.svc.cluster.local. shop.pod.cluster.local. 10-1-0-9.shop.pod.cluster.local.
A 10-1-0.shop.pod.cluster.local. 10-1-0-9.other.pod.cluster.local.
A www.example.test. gone.example.test. slow.example.test. silent.example.test. servfail.example.test. refused.example.test.
A large.example.test. oversized.example.test. other.example.test.
AAAA web@ db@ db-0.db@ gone@ in@ fd00--9.shop.pod.cluster.local.
SRV web@ _sql._tcp.web@ _sql._udp.web@ db@ _sql._tcp.db@ db-0.db@ _sql._tcp.peers@ manual@ out@
PTR 1.1.96.10.in-addr.arpa. 2.0.1.10.in-addr.arpa. 3.0.1.10.in-addr.arpa. 4.0.1.10.in-addr.arpa. 5.0.1.10.in-addr.arpa.
PTR 6.0.1.10.in-addr.arpa. 7.2.0.192.in-addr.arpa. 9.2.0.192.in-addr.arpa.
CNAME out@ web@
TXT dns-version.cluster.local. web@
MX web@
ANY web@
SOA cluster.local. web@
NS cluster.local.`

// knownDifferences are listed in doc.go.
var knownDifferences = []string{
	"A in@", "AAAA in@", "A dangling@", "A loop@", "SRV out@", "A _sql._tcp.web@", "A 10-1-0-9.other.pod.cluster.local.",
	"A other.example.test.", "PTR 2.0.1.10.in-addr.arpa.", "ANY web@", "NS cluster.local.", "udp A web.svc.cluster.local.",
}

// endpointSlice mimics the EndpointSlice controller. It avoids State.DNSEndpoints, which is under test.
func endpointSlice(s *services.State) discoveryv1.EndpointSlice {
	out := discoveryv1.EndpointSlice{ObjectMeta: s.ObjectMeta, AddressType: discoveryv1.AddressTypeIPv4}
	out.Labels = map[string]string{discoveryv1.LabelServiceName: s.Name}
	for _, p := range s.Spec.Ports {
		out.Ports = append(out.Ports, discoveryv1.EndpointPort{Name: &p.Name, Protocol: &p.Protocol, Port: &p.TargetPort.IntVal})
	}
	for _, b := range s.ManualEndpoints {
		out.Ports = b.Ports
		out.Endpoints = append(out.Endpoints, discoveryv1.Endpoint{Addresses: []string{b.Address.String()}, Hostname: &b.Hostname})
	}
	for _, p := range s.SelectedPods {
		e := discoveryv1.Endpoint{Addresses: []string{p.Address.String()}}
		e.Conditions.Ready = new(s.Spec.PublishNotReadyAddresses || p.Ready && !p.Draining)
		if p.Spec.Subdomain == s.Name {
			e.Hostname = &p.Spec.Hostname
		}
		out.Endpoints = append(out.Endpoints, e)
	}
	return out
}

// serveAPI lists the objects of the test zone. Its watches have no events.
func serveAPI(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	if r.URL.Query().Has("watch") {
		<-r.Context().Done()
		return
	}
	items := map[string][]metav1.Object{"namespaces": {&corev1.Namespace{Name: "shop"}}}
	for _, s := range testStates() {
		if s.Name != "unallocated" { // impossible in a cluster
			items["services"] = append(items["services"], s.Service.Service)
			items["endpointslices"] = append(items["endpointslices"], new(endpointSlice(&s)))
		}
	}
	_ = json.NewEncoder(w).Encode(map[string][]metav1.Object{"items": items[path.Base(r.URL.Path)]})
}

// startCoreDNS returns the address of a CoreDNS that serves the test zone.
func startCoreDNS(t *testing.T, upstreamPort uint16) string {
	t.Helper()
	api := httptest.NewServer(http.HandlerFunc(serveAPI))
	t.Cleanup(api.Close)
	udp, tcp := listen(t)
	address, file := tcp.Addr().String(), filepath.Join(t.TempDir(), "Corefile")
	_, _ = udp.Close(), tcp.Close()
	require.NoError(t, os.WriteFile(file, fmt.Appendf(nil, corefile, netip.MustParseAddrPort(address).Port(), api.URL, upstreamPort), 0o600))
	cmd := exec.CommandContext(t.Context(), *coreDNS, "-conf", file)
	cmd.Env, cmd.Stdout, cmd.Stderr = []string{"KUBE_FEATURE_WatchListClient=false"}, t.Output(), t.Output()
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	require.Eventually(t, func() bool {
		reply, err := dns.Exchange(question(web), address)
		return err == nil && len(reply.Answer) == 1
	}, 15*time.Second, 100*time.Millisecond)
	return address
}

// normalize omits the order of records, TTLs, SRV weights, SOA fields and the contents of a truncated reply.
func normalize(reply *dns.Msg) string {
	if reply.Truncated {
		return "truncated"
	}
	out := []string{dns.RcodeToString[reply.Rcode]}
	for i, section := range [][]dns.RR{reply.Answer, reply.Ns, reply.Extra} {
		for _, r := range section {
			switch r := r.(type) {
			case *dns.OPT:
				continue
			case *dns.SRV:
				r.Weight = 0
			}
			out = append(out, fmt.Sprint(i, " ", r.Header().Name, strings.TrimPrefix(summary(0, []dns.RR{r}), "NOERROR,")))
		}
	}
	slices.Sort(out[1:])
	return strings.Join(out, "; ")
}

func TestInteropCoreDNS(t *testing.T) {
	needs.Isolation(t)
	if *coreDNS == "" {
		t.Skip("run it with make test-interop")
	}
	for _, mode := range []string{"udp", "udp-edns", "tcp"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			ours := newFixture(t, "nameserver 127.0.0.2\nnameserver 127.0.0.1", fakeUpstream)
			theirs := &fixture{t: t, address: startCoreDNS(t, ours.server.handler.forwarder.resolvers.port)}
			theirs.requireRotation()
			network, edns := strings.CutSuffix(mode, "-edns")
			a, b := ours.dial(network), theirs.dial(network)
			for line := range strings.Lines(comparedQueries) {
				fields := strings.Fields(line)
				for _, name := range fields[1:] {
					query := new(dns.Msg).SetQuestion(strings.ReplaceAll(name, "@", ".shop.svc.cluster.local."), dns.StringToType[fields[0]])
					if edns {
						query.SetEdns0(maxUDPSize, false)
					}
					got, want := normalize(ours.exchange(a, query)), normalize(theirs.exchange(b, query))
					id := fields[0] + " " + name
					known := slices.Contains(knownDifferences, id) || slices.Contains(knownDifferences, mode+" "+id)
					if known != (got != want) {
						t.Errorf("%s %s (known difference: %t): nodelet %.200q, CoreDNS %.200q", mode, id, known, got, want)
					}
					if name == "silent.example.test." { // the wait exceeds tcpTimeout
						a = ours.dial(network)
					}
				}
			}
		})
	}
}
