package dns

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"
)

const (
	// maxForwards limits the queries that wait for a resolver. Further ones fail at once.
	maxForwards = 256
	// maxUDPSize avoids fragmentation on every common link.
	maxUDPSize = 1232
	// searchWindow is how long after a match the other queries of a parallel search can arrive.
	searchWindow = time.Second
)

// handler answers queries. It is safe for concurrent use.
type handler struct {
	zone             atomic.Pointer[Zone]
	forwarder        forwarder
	forwardSemaphore chan struct{} // capacity maxForwards
	searches         searchTracker
}

// client is the sender of a query.
type client struct {
	// udpPort is the source port, or 0 for TCP.
	udpPort uint16
	send    func(wire []byte)
	// pending counts the replies that are sent after handle has returned.
	pending *sync.WaitGroup
}

// handle answers from the zone before it returns, and forwards in the background.
func (h *handler) handle(ctx context.Context, wire []byte, c client) {
	const headerSize = 12
	query := new(dns.Msg)
	err := query.Unpack(wire)
	if len(wire) < headerSize || query.Response {
		return
	}
	reply := new(dns.Msg).SetReply(query)
	reply.RecursionAvailable = true
	if reply.Rcode = validate(query, err); reply.Rcode != dns.RcodeSuccess {
		c.reply(query, reply)
		return
	}
	q := query.Question[0]
	r := h.zone.Load().lookup(q.Name, q.Qtype)
	reply.Rcode, reply.Answer, reply.Ns, reply.Extra = r.rcode, r.answer, r.authority, r.extra
	reply.Authoritative = r.forwardName != q.Name
	matched := h.searches.observe(c.udpPort, q.Name, reply.Authoritative && r.rcode == dns.RcodeSuccess)
	finish := func() {
		if matched && query.IsEdns0() == nil && reply.Rcode != dns.RcodeSuccess {
			reply.Rcode, reply.Ns = dns.RcodeSuccess, nil
		}
		c.reply(query, reply)
	}
	if r.forwardName == "" {
		finish()
		return
	}
	reply.Rcode = dns.RcodeServerFailure
	select {
	case h.forwardSemaphore <- struct{}{}:
		c.pending.Go(func() {
			defer func() { <-h.forwardSemaphore }()
			if upstream := h.forwarder.forward(ctx, query, r.forwardName); upstream != nil {
				appendUpstreamAnswer(reply, upstream)
			}
			finish()
		})
	default:
		finish()
	}
}

// validate returns the error code for a query that is not served.
func validate(query *dns.Msg, unpackErr error) int {
	switch opt := query.IsEdns0(); {
	case query.Opcode != dns.OpcodeQuery:
		return dns.RcodeNotImplemented
	case unpackErr != nil || len(query.Question) != 1:
		return dns.RcodeFormatError
	case opt != nil && opt.Version() != 0:
		return dns.RcodeBadVers
	}
	if q := query.Question[0]; q.Qclass != dns.ClassINET || q.Qtype == dns.TypeAXFR || q.Qtype == dns.TypeIXFR {
		return dns.RcodeRefused
	}
	return dns.RcodeSuccess
}

// appendUpstreamAnswer appends a resolver's answer to the aliases that led to it, if any.
func appendUpstreamAnswer(reply, upstream *dns.Msg) {
	reply.Rcode, reply.Truncated = upstream.Rcode, upstream.Truncated
	reply.AuthenticatedData = upstream.AuthenticatedData && len(reply.Answer) == 0
	reply.Answer, reply.Ns = append(reply.Answer, upstream.Answer...), upstream.Ns
	reply.Extra = slices.DeleteFunc(upstream.Extra, func(r dns.RR) bool { return r.Header().Rrtype == dns.TypeOPT })
}

// reply sends a message, truncated to the size that the client accepts.
func (c client) reply(query, reply *dns.Msg) {
	size := dns.MinMsgSize
	if opt := query.IsEdns0(); opt != nil {
		size = min(int(opt.UDPSize()), maxUDPSize)
		reply.SetEdns0(maxUDPSize, opt.Do())
	}
	if c.udpPort == 0 {
		size = dns.MaxMsgSize
	}
	shuffle(reply.Answer)
	reply.Truncate(size)
	wire, err := reply.Pack()
	if err != nil {
		wire, err = new(dns.Msg).SetRcode(query, dns.RcodeServerFailure).Pack()
	}
	if err == nil {
		c.send(wire)
	}
}

// shuffle randomizes each set of address or MX records, like the loadbalance plug-in of CoreDNS, because many
// clients use only the first. Aliases stay before their targets.
func shuffle(records []dns.RR) {
	first := 0
	for i, r := range records {
		switch h, set := r.Header(), records[first].Header(); {
		case h.Rrtype != set.Rrtype || h.Name != set.Name:
			first = i
		case h.Rrtype == dns.TypeA || h.Rrtype == dns.TypeAAAA || h.Rrtype == dns.TypeMX:
			j := first + rand.IntN(i-first+1)
			records[i], records[j] = records[j], records[i]
		}
	}
}

// searchTracker recognizes clients that query all search domains at once.
//
// The nslookup of busybox does so, from one socket and without EDNS, and fails if any of the names does not exist.
// Once a socket has found db.shop.svc.cluster.local, errors for its other names db.* are therefore sent as empty
// answers. That must not apply to other clients: musl ends its search at an empty answer.
type searchTracker struct {
	mu     sync.Mutex
	recent [256]struct {
		port  uint16
		label string
		at    time.Time
	}
}

// observe records a query and reports whether its socket has just found a name with the same first label.
func (s *searchTracker) observe(port uint16, name string, found bool) bool {
	if port == 0 {
		return false
	}
	label, domain, _ := strings.Cut(name, ".")
	s.mu.Lock()
	defer s.mu.Unlock()
	last := &s.recent[int(port)%len(s.recent)]
	if found {
		last.port, last.label, last.at = port, label, time.Now()
		return false
	}
	if strings.Contains(strings.ToLower(domain), ".svc.") {
		return false // the default search list has one namespace, so this client reuses its socket for another lookup
	}
	return last.port == port && last.label == label && time.Since(last.at) < searchWindow
}
