package dns

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/sync/singleflight"
	"k8s.io/klog/v2"
)

// forwardTimeout is shared by all resolvers. It is below the 5 seconds after which clients give up.
const forwardTimeout = 4 * time.Second

// forwarder sends queries to the machine's resolvers.
type forwarder struct {
	resolvers *Resolvers
	flights   singleflight.Group
}

// forward returns the answer to a client's query for name, or nil if no resolver replied.
//
// Identical queries share one exchange. That also ends a loop through a resolver that forwards to this
// server: the query that comes back waits for its own origin instead of being sent again.
func (f *forwarder) forward(ctx context.Context, client *dns.Msg, name string) *dns.Msg {
	query := new(dns.Msg).SetQuestion(name, client.Question[0].Qtype)
	query.CheckingDisabled, query.AuthenticatedData = client.CheckingDisabled, client.AuthenticatedData
	dnssec := false
	if opt := client.IsEdns0(); opt != nil {
		dnssec = opt.Do()
		query.SetEdns0(maxUDPSize, dnssec)
	}
	key := fmt.Sprint(strings.ToLower(name), " ", query.Question[0].Qtype, query.CheckingDisabled, query.AuthenticatedData, dnssec)
	shared, _, _ := f.flights.Do(key, func() (any, error) { return f.ask(ctx, query), nil })
	if reply, _ := shared.(*dns.Msg); reply != nil {
		return reply.Copy()
	}
	return nil
}

// ask tries each resolver until one gives a definite answer.
func (f *forwarder) ask(ctx context.Context, query *dns.Msg) (last *dns.Msg) {
	servers := f.resolvers.current()
	for i, server := range servers {
		attempt, cancel := context.WithTimeout(ctx, forwardTimeout/time.Duration(len(servers)))
		address := netip.AddrPortFrom(server, f.resolvers.port).String()
		reply, err := exchange(attempt, "udp", address, query)
		if reply != nil && reply.Truncated {
			if whole, tcpErr := exchange(attempt, "tcp", address, query); tcpErr == nil {
				reply, err = whole, nil
			}
		}
		cancel()
		if err != nil {
			klog.V(4).InfoS("Cannot forward a DNS query", "resolver", server, "err", err)
			continue
		}
		if reply.Rcode == dns.RcodeSuccess || reply.Rcode == dns.RcodeNameError {
			if i > 0 && last == nil {
				f.resolvers.prefer(server)
			}
			return reply
		}
		last = reply
	}
	return last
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
