package proxy

import (
	"fmt"
	"hash/fnv"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/knftables"

	"nodelet.dev/nodelet/internal/network/services"
)

// affinityBuckets is the number of hash buckets over which new clients are spread.
const affinityBuckets = 64

// endpointName names both the chain of an endpoint and the set of its clients.
func endpointName(s *services.State, p *services.Port, t netip.AddrPort) string {
	return fmt.Sprintf("%s/%s/%d", portChain(s, p), t.Addr(), t.Port())
}

// writeAffinity has the kernel remember the clients of each endpoint, as kube-proxy does. Unknown clients
// are placed by hash instead of at random, so that most keep their endpoint even when the sets are lost.
func writeAffinity(tx *tableContents, s *services.State, p *services.Port) {
	seconds := corev1.DefaultClientIPServiceAffinitySeconds
	if c := s.Spec.SessionAffinityConfig; c != nil && c.ClientIP != nil && c.ClientIP.TimeoutSeconds != nil {
		seconds = *c.ClientIP.TimeoutSeconds
	}
	for _, t := range p.Endpoints {
		name := endpointName(s, p, t)
		// The kernel limits the set to 65535 clients. An explicit size would be preallocated.
		tx.Add(&knftables.Set{Name: name, Type: "ipv4_addr", Flags: []knftables.SetFlag{knftables.DynamicFlag, knftables.TimeoutFlag}})
		tx.Add(&knftables.Chain{Name: name})
		// These are two rules, because the kernel aborts the first one if the set is full.
		tx.Add(&knftables.Rule{Chain: name, Rule: fmt.Sprintf("update @%s { ip saddr timeout %ds }", name, seconds)})
		tx.Add(&knftables.Rule{Chain: name, Rule: dnat(p, t)})
		tx.Add(&knftables.Rule{Chain: portChain(s, p), Rule: "ip saddr @" + name + " goto " + name})
	}
	buckets := make([]string, affinityBuckets)
	for i := range buckets {
		buckets[i] = fmt.Sprintf("%d : goto %s", i, endpointName(s, p, preferred(p.Endpoints, i)))
	}
	tx.Add(&knftables.Rule{
		Chain: portChain(s, p),
		Rule:  fmt.Sprintf("jhash ip saddr mod %d seed 0x1 vmap { %s }", affinityBuckets, strings.Join(buckets, ", ")),
	})
	tx.Add(&knftables.Rule{Chain: portChain(s, p), Rule: "goto " + endpointName(s, p, p.Endpoints[0])}) // see writePort
}

// preferred picks a bucket's endpoint by rendezvous hashing, so adding or removing an endpoint moves only its own buckets.
func preferred(endpoints []netip.AddrPort, bucket int) netip.AddrPort {
	return slices.MaxFunc(endpoints, func(a, b netip.AddrPort) int {
		weight := func(t netip.AddrPort) uint64 {
			h := fnv.New64a()
			fmt.Fprintf(h, "%d %s", bucket, t)
			return h.Sum64()
		}
		if weight(a) < weight(b) {
			return -1
		}
		return 1
	})
}
