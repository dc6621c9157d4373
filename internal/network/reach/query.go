package reach

import (
	"context"
	"errors"
	"net"
	"net/netip"

	mdns "github.com/miekg/dns"

	"nodelet.dev/nodelet/internal/network/dns"
)

// dial connects from the pod, or from the host if p is the zero value. Binding the pod's address proves that the socket is in the
// right namespace.
func (p Pod) dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	if p == (Pod{}) {
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	from := netip.AddrPortFrom(p.IP, 0)
	d := net.Dialer{LocalAddr: net.TCPAddrFromAddrPort(from)}
	if network == "udp4" {
		d.LocalAddr = net.UDPAddrFromAddrPort(from)
	}
	err = p.do(func() (err error) { conn, err = d.DialContext(ctx, network, address); return err })
	return conn, err
}

// query asks the DNS server over both protocols. Any answer counts.
func (p Pod) query(ctx context.Context, server netip.Addr, domain string) error {
	question := new(mdns.Msg).SetQuestion(mdns.Fqdn(domain), mdns.TypeSOA)
	for _, network := range []string{"udp4", "tcp4"} {
		conn, err := p.dial(ctx, network, netip.AddrPortFrom(server, dns.Port).String())
		if err != nil {
			return err
		}
		_, _, err = new(mdns.Client).ExchangeWithConnContext(ctx, question, &mdns.Conn{Conn: conn})
		if err := errors.Join(err, conn.Close()); err != nil {
			return err
		}
	}
	return nil
}

// Query returns a [Prober.Query] that asks for the cluster domain, for which the server needs no other resolver.
func Query(domain string) func(ctx context.Context, from Pod, server netip.Addr) error {
	return func(ctx context.Context, from Pod, server netip.Addr) error { return from.query(ctx, server, domain) }
}
