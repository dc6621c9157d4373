package dns

import (
	"net/netip"
	"strings"

	"github.com/miekg/dns"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/network/services"
)

const (
	// ttl is the lifetime in seconds of records and of negative answers.
	ttl = 5
	// schemaVersion is the version of the Kubernetes DNS specification.
	schemaVersion = "1.1.0"
	// maxAliases limits a chain of ExternalName Services.
	maxAliases = 8
)

// Zone is an immutable snapshot of the cluster domain and of the reverse names of its addresses.
type Zone struct {
	origin string
	soa    dns.RR
	// records are indexed by lower-case name. A name that only has descendants is present without records.
	records map[string][]dns.RR
}

// NewZone returns the records of the Services.
func NewZone(domain string, states []services.State) *Zone {
	z := &Zone{origin: dns.CanonicalName(domain), records: map[string][]dns.RR{}}
	server := services.DNSName + "." + services.DNSNamespace + ".svc." + z.origin
	z.soa = &dns.SOA{
		Hdr: header(z.origin, dns.TypeSOA), Ns: server, Mbox: "hostmaster." + z.origin,
		Serial: 1, Refresh: 7200, Retry: 1800, Expire: 86400, Minttl: ttl,
	}
	z.records["pod."+z.origin] = nil
	z.add(z.soa)
	z.add(&dns.NS{Hdr: header(z.origin, dns.TypeNS), Ns: server})
	z.add(&dns.TXT{Hdr: header("dns-version."+z.origin, dns.TypeTXT), Txt: []string{schemaVersion}})
	hasHostname := map[netip.Addr]bool{}
	for i := range states {
		for _, e := range states[i].DNSEndpoints() {
			hasHostname[e.Address] = hasHostname[e.Address] || e.Hostname != ""
		}
	}
	for i := range states {
		z.addService(&states[i], hasHostname)
	}
	for name, records := range z.records {
		if len(records) > 1 { // pods can share an address or a hostname
			z.records[name] = dns.Dedup(records, nil)
		}
	}
	return z
}

func header(name string, kind uint16) dns.RR_Header {
	return dns.RR_Header{Name: name, Rrtype: kind, Class: dns.ClassINET, Ttl: ttl}
}

func addressRecord(name string, ip netip.Addr) dns.RR {
	if ip.Is6() {
		return &dns.AAAA{Hdr: header(name, dns.TypeAAAA), AAAA: ip.AsSlice()}
	}
	return &dns.A{Hdr: header(name, dns.TypeA), A: ip.AsSlice()}
}

func (z *Zone) add(r dns.RR) {
	name := r.Header().Name
	z.records[name] = append(z.records[name], r)
	for strings.HasSuffix(name, "."+z.origin) {
		_, name, _ = strings.Cut(name, ".")
		if _, known := z.records[name]; !known {
			z.records[name] = nil
		}
	}
}

// addService adds the records of a Service. The addresses in hasHostname have a hostname in some Service. They get no
// generated reverse name, since clients use only one PTR record.
func (z *Zone) addService(s *services.State, hasHostname map[netip.Addr]bool) {
	name := s.Name + "." + s.Namespace + ".svc." + z.origin
	if s.Spec.Type == corev1.ServiceTypeExternalName {
		target := dns.CanonicalName(s.Spec.ExternalName)
		if strings.HasSuffix(target, ".svc.") { // as in the hosts files
			target += z.origin
		}
		z.add(&dns.CNAME{Hdr: header(name, dns.TypeCNAME), Target: target})
		return
	}
	clusterIP, err := netip.ParseAddr(s.Spec.ClusterIP)
	if err == nil {
		z.add(addressRecord(name, clusterIP))
		z.addPTR(clusterIP, name)
		for i := range s.Ports {
			z.addPort(name, &s.Ports[i], name, uint16(s.Ports[i].Port))
		}
	} else if s.Spec.ClusterIP != corev1.ClusterIPNone {
		return // no address could be allocated
	}
	for _, e := range s.DNSEndpoints() {
		host := e.Label() + "." + name
		z.add(addressRecord(host, e.Address))
		if e.Hostname != "" || !hasHostname[e.Address] {
			z.addPTR(e.Address, host)
		}
		if s.Spec.ClusterIP != corev1.ClusterIPNone {
			continue
		}
		z.add(addressRecord(name, e.Address))
		for i := range s.Ports {
			if number := e.Port(&s.Ports[i].ServicePort); number != 0 {
				z.addPort(name, &s.Ports[i], host, number)
			}
		}
	}
}

func (z *Zone) addPTR(ip netip.Addr, target string) {
	name, _ := dns.ReverseAddr(ip.String()) // the address is valid
	z.add(&dns.PTR{Hdr: header(name, dns.TypePTR), Ptr: target})
}

// addPort adds the SRV record of a named port. Like CoreDNS, it also lists every port under the target's and
// the Service's own name, where the peer discovery of many StatefulSets looks.
func (z *Zone) addPort(service string, p *services.Port, target string, number uint16) {
	names := []string{service, target}
	if p.Name != "" {
		names = append(names, "_"+p.Name+"._"+strings.ToLower(string(p.Protocol))+"."+service)
	}
	for _, name := range names {
		z.add(&dns.SRV{Hdr: header(name, dns.TypeSRV), Weight: 100, Port: number, Target: target})
	}
}

// result is the zone's part of an answer.
type result struct {
	rcode                    int
	answer, authority, extra []dns.RR
	// forwardName is the name outside the zone that completes the answer, or "".
	forwardName string
}

// lookup answers a question of class IN.
func (z *Zone) lookup(name string, kind uint16) (r result) {
	for range maxAliases + 1 {
		key := dns.CanonicalName(name)
		records, exists := z.find(key)
		if !exists && !dns.IsSubDomain(z.origin, key) {
			r.forwardName = name
			return r
		}
		if len(records) == 1 && kind != dns.TypeCNAME && kind != dns.TypeANY {
			if alias, is := records[0].(*dns.CNAME); is {
				r.answer, name = append(r.answer, copyWithName(alias, name)), alias.Target
				continue
			}
		}
		aliases := len(r.answer)
		for _, record := range records {
			if kind == record.Header().Rrtype || kind == dns.TypeANY {
				r.answer = append(r.answer, copyWithName(record, name))
			}
		}
		r.extra = z.targetAddresses(r.answer)
		if !exists {
			r.rcode = dns.RcodeNameError
		}
		if len(r.answer) == aliases && dns.IsSubDomain(z.origin, key) {
			r.authority = []dns.RR{dns.Copy(z.soa)}
		}
		return r
	}
	return result{rcode: dns.RcodeServerFailure}
}

// find returns the records of a lower-case name, including those of the form 10-1-2-3.NAMESPACE.pod.
func (z *Zone) find(name string) (records []dns.RR, exists bool) {
	if rest, isPod := strings.CutSuffix(name, ".pod."+z.origin); isPod {
		host, namespace, hasNamespace := strings.Cut(rest, ".")
		if !hasNamespace {
			return nil, true // NXDOMAIN would deny the names below the namespace too (RFC 8020)
		}
		ip, err := netip.ParseAddr(strings.ReplaceAll(host, "-", "."))
		if err != nil {
			ip, err = netip.ParseAddr(strings.ReplaceAll(host, "-", ":"))
		}
		if err == nil && ip.Zone() == "" && !strings.Contains(namespace, ".") {
			return []dns.RR{addressRecord(name, ip)}, true
		}
	}
	records, exists = z.records[name]
	return records, exists
}

// targetAddresses returns the A records of the targets of SRV records.
func (z *Zone) targetAddresses(answer []dns.RR) (out []dns.RR) {
	seen := map[string]bool{}
	for _, record := range answer {
		if srv, is := record.(*dns.SRV); is && !seen[srv.Target] {
			seen[srv.Target] = true
			out = append(out, z.lookup(srv.Target, dns.TypeA).answer...)
		}
	}
	return out
}

// copyWithName copies a record and sets its name. Some resolvers compare it with the question case-sensitively.
func copyWithName(r dns.RR, name string) dns.RR {
	r = dns.Copy(r)
	r.Header().Name = name
	return r
}
