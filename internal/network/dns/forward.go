package dns

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/sync/singleflight"
	"k8s.io/klog/v2"
)

const (
	// forwardTimeout limits a query to all resolvers. It is below the 5 seconds after which clients give up.
	forwardTimeout = 4 * time.Second
	// hedgeDelay is how long a resolver can be silent before the next one is queried too.
	hedgeDelay = time.Second
)

// forwarder sends queries to the host's resolvers.
type forwarder struct {
	resolvers *Resolvers
	flights   singleflight.Group
}

// forward returns the answer to a client's query for name, or nil if no resolver replied.
//
// Identical concurrent queries share one upstream exchange. This also breaks forwarding loops: a query that a resolver
// sends back to this server joins the in-flight exchange instead of being forwarded again.
func (f *forwarder) forward(ctx context.Context, client *dns.Msg, name string) *dns.Msg {
	query := new(dns.Msg).SetQuestion(name, client.Question[0].Qtype)
	query.CheckingDisabled, query.AuthenticatedData = client.CheckingDisabled, client.AuthenticatedData
	dnssec := false
	if opt := client.IsEdns0(); opt != nil {
		dnssec = opt.Do()
		query.SetEdns0(maxUDPSize, dnssec)
	}
	key := fmt.Sprint(strings.ToLower(name), " ", query.Question[0].Qtype, query.CheckingDisabled, query.AuthenticatedData, dnssec)
	shared, _, _ := f.flights.Do(key, func() (any, error) { return f.queryAll(ctx, query), nil })
	if reply, _ := shared.(*dns.Msg); reply != nil {
		return reply.Copy()
	}
	return nil
}

// queryAll returns the first definite answer, or else the last error reply. Earlier exchanges stay open when the next
// one starts, because a slow resolver cannot be distinguished from a dead one.
func (f *forwarder) queryAll(ctx context.Context, query *dns.Msg) (last *dns.Msg) {
	var exchanges sync.WaitGroup
	defer exchanges.Wait()
	ctx, cancel := context.WithTimeout(ctx, forwardTimeout)
	defer cancel()
	type response struct {
		server netip.Addr
		reply  *dns.Msg
	}
	servers := f.resolvers.current()
	responses := make(chan response, len(servers))
	for started, finished := 0, 0; finished < len(servers); {
		var hedge <-chan time.Time
		if started < len(servers) {
			server, queryCopy := servers[started], query.Copy() // packing modifies the OPT record
			exchanges.Go(func() { responses <- response{server, f.queryServer(ctx, server, queryCopy)} })
			started++
			hedge = time.After(hedgeDelay)
		}
		select {
		case <-hedge:
		case r := <-responses:
			finished++
			if r.reply == nil {
				continue
			}
			if r.reply.Rcode == dns.RcodeSuccess || r.reply.Rcode == dns.RcodeNameError {
				if r.server != servers[0] && last == nil {
					f.resolvers.prefer(r.server)
				}
				return r.reply
			}
			last = r.reply
		}
	}
	return last
}

// queryServer returns the reply of one resolver, or nil. It retries over TCP if the datagram is truncated, or is
// malformed because it exceeds the read buffer.
func (f *forwarder) queryServer(ctx context.Context, server netip.Addr, query *dns.Msg) *dns.Msg {
	address := netip.AddrPortFrom(server, f.resolvers.port).String()
	reply, err := exchange(ctx, "udp", address, query)
	if reply != nil && (reply.Truncated || err != nil) {
		if whole, tcpErr := exchange(ctx, "tcp", address, query); tcpErr == nil {
			return whole
		}
	}
	if err != nil {
		klog.V(4).InfoS("Cannot forward a DNS query", "resolver", server, "err", err)
		return nil
	}
	return reply
}

// exchange can return a partial reply with an error.
func exchange(ctx context.Context, network, address string, query *dns.Msg) (*dns.Msg, error) {
	client := dns.Client{Net: network, Timeout: forwardTimeout, UDPSize: dns.DefaultMsgSize}
	conn, err := client.DialContext(ctx, address)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	reply, _, err := client.ExchangeWithConnContext(ctx, query, conn)
	if err != nil {
		return reply, err
	}
	if q := query.Question[0]; !reply.Response || len(reply.Question) != 1 || reply.Question[0].Qtype != q.Qtype ||
		!strings.EqualFold(reply.Question[0].Name, q.Name) {
		return nil, errors.New("the reply does not match the question")
	}
	return reply, nil
}
