package dns

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/stretchr/testify/require"
)

const (
	testTimeout = time.Minute
	web         = "web.shop.svc.cluster.local."
)

// listen opens the same loopback port for UDP and TCP.
func listen(t *testing.T) (*net.UDPConn, net.Listener) {
	t.Helper()
	for {
		tcp, err := net.Listen("tcp4", "127.0.0.1:0")
		require.NoError(t, err)
		if udp, err := net.ListenUDP("udp4", net.UDPAddrFromAddrPort(netip.MustParseAddrPort(tcp.Addr().String()))); err == nil {
			return udp, tcp
		}
		require.NoError(t, tcp.Close())
	}
}

// fixture is a server whose resolvers are loopback addresses. Only 127.0.0.1 has an upstream.
type fixture struct {
	t       *testing.T
	server  *Server
	address string
}

func newFixture(t *testing.T, resolvConf string, upstream func(r *fixture, query *dns.Msg) *dns.Msg) *fixture {
	t.Helper()
	udp, tcp := listen(t)
	upUDP, upTCP := listen(t)
	r := &fixture{t: t, address: tcp.Addr().String()}
	resolvers := fixedResolvers(resolvConf)
	resolvers.port = netip.MustParseAddrPort(upTCP.Addr().String()).Port()
	for _, s := range []*dns.Server{{PacketConn: upUDP}, {Listener: upTCP}} {
		started := make(chan struct{})
		s.NotifyStartedFunc = func() { close(started) }
		s.Handler = dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
			if reply := upstream(r, query); reply != nil {
				if s.PacketConn != nil && query.Question[0].Name != "oversized.example.test." {
					reply.Truncate(dns.MinMsgSize)
				}
				_ = w.WriteMsg(reply)
			}
		})
		go func() { _ = s.ActivateAndServe() }()
		<-started
		t.Cleanup(func() { require.NoError(t, s.Shutdown()) })
	}
	r.server = Serve(t.Context(), udp, tcp, testZone(), resolvers)
	t.Cleanup(r.server.Close)
	return r
}

func fakeUpstream(_ *fixture, query *dns.Msg) *dns.Msg {
	reply, name := new(dns.Msg).SetReply(query), query.Question[0].Name
	switch name {
	case "www.example.test.":
		reply.Answer = []dns.RR{addressRecord(name, netip.MustParseAddr("192.0.2.80"))}
	case "slow.example.test.":
		time.Sleep(1500 * time.Millisecond)
		reply.Answer = []dns.RR{addressRecord(name, netip.MustParseAddr("192.0.2.80"))}
	case "silent.example.test.":
		return nil
	case "servfail.example.test.":
		reply.Rcode = dns.RcodeServerFailure
	case "refused.example.test.":
		reply.Rcode = dns.RcodeRefused
	case "large.example.test.", "oversized.example.test.":
		for i := range byte(200) {
			reply.Answer = append(reply.Answer, addressRecord(name, netip.AddrFrom4([4]byte{192, 0, 2, i})))
		}
	case "other.example.test.":
		reply.Question[0].Name = "www.example.test."
	default:
		reply.Rcode = dns.RcodeNameError
	}
	return reply
}

func question(name string) *dns.Msg { return new(dns.Msg).SetQuestion(name, dns.TypeA) }

func (r *fixture) dial(network string) *dns.Conn {
	r.t.Helper()
	conn, err := dns.Dial(network, r.address)
	require.NoError(r.t, err)
	r.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func (r *fixture) exchange(conn *dns.Conn, query *dns.Msg) *dns.Msg {
	r.t.Helper()
	reply, _, err := (&dns.Client{Timeout: testTimeout}).ExchangeWithConn(query, conn)
	require.NoError(r.t, err)
	return reply
}

func (r *fixture) lookupA(conn *dns.Conn, name string) string {
	r.t.Helper()
	reply := r.exchange(conn, question(name))
	return summary(reply.Rcode, reply.Answer)
}

func TestForwarding(t *testing.T) {
	r := newFixture(t, "nameserver 127.0.0.2\nnameserver 127.0.0.1", fakeUpstream)
	for _, network := range []string{"udp", "tcp"} {
		conn := r.dial(network)
		require.Equal(t, "NOERROR, 192.0.2.80", r.lookupA(conn, "www.example.test."))
		require.Equal(t, "NXDOMAIN", r.lookupA(conn, "gone.example.test."))
		require.Equal(t, "SERVFAIL", r.lookupA(conn, "other.example.test."), "a reply to another question")
		require.Equal(t, "NOERROR, www.example.test., 192.0.2.80", r.lookupA(conn, "out.shop.svc.cluster.local."))
	}
	require.Equal(t, "[127.0.0.1 127.0.0.2]", fmt.Sprint(r.server.handler.forwarder.resolvers.current()))
}

// threeResolvers spells the upstream's address in three ways, because duplicate lines are dropped.
const threeResolvers = "nameserver 127.0.0.1\nnameserver ::ffff:127.0.0.1\nnameserver ::ffff:7f00:1"

func TestSlowResolversAnswer(t *testing.T) {
	t.Parallel()
	r := newFixture(t, threeResolvers, fakeUpstream)
	require.Len(t, r.server.handler.forwarder.resolvers.current(), 3)
	require.Equal(t, "NOERROR, 192.0.2.80", r.lookupA(r.dial("udp"), "slow.example.test."))
}

func TestSilentResolverIsSkipped(t *testing.T) {
	t.Parallel()
	var queries atomic.Int32
	r := newFixture(t, threeResolvers, func(r *fixture, query *dns.Msg) *dns.Msg {
		if queries.Add(1) == 1 {
			return nil
		}
		return fakeUpstream(r, query)
	})
	require.Equal(t, "NOERROR, 192.0.2.80", r.lookupA(r.dial("udp"), "www.example.test."))
}

func (r *fixture) requireRotation() {
	r.t.Helper()
	conn, orders := r.dial("udp"), map[string]bool{}
	for range 40 {
		orders[r.lookupA(conn, "db.shop.svc.cluster.local.")] = true
	}
	require.Len(r.t, orders, 2)
}

func TestAddressesRotate(t *testing.T) { newFixture(t, "", fakeUpstream).requireRotation() }

func TestLargeAnswersNeedTCP(t *testing.T) {
	r := newFixture(t, "nameserver 127.0.0.1", fakeUpstream)
	for _, name := range []string{"large.example.test.", "oversized.example.test.", "many.shop.svc.cluster.local."} {
		plain := r.exchange(r.dial("udp"), question(name))
		extended := r.exchange(r.dial("udp"), question(name).SetEdns0(4096, false))
		require.True(t, plain.Truncated && extended.Truncated, name)
		require.Greater(t, len(extended.Answer), len(plain.Answer), name)
		whole := r.exchange(r.dial("tcp"), question(name))
		require.False(t, whole.Truncated, name)
		require.Len(t, whole.Answer, 200, name)
	}
}

func TestNoResolverFailsPromptly(t *testing.T) {
	for _, text := range []string{"", "nameserver 127.0.0.2"} {
		r, began := newFixture(t, text, fakeUpstream), time.Now()
		require.Equal(t, "SERVFAIL", r.lookupA(r.dial("udp"), "www.example.test."))
		require.Less(t, time.Since(began), forwardTimeout)
		require.Equal(t, "NOERROR, 10.96.1.1", r.lookupA(r.dial("udp"), web))
	}
}

func TestForwardingLoopIsBroken(t *testing.T) {
	t.Parallel()
	var rounds atomic.Int32
	r := newFixture(t, "nameserver 127.0.0.1", func(r *fixture, query *dns.Msg) *dns.Msg {
		if rounds.Add(1) > 10 {
			return nil
		}
		reply, _, _ := (&dns.Client{Timeout: 2 * forwardTimeout}).Exchange(query, r.address)
		return reply
	})
	require.Equal(t, "SERVFAIL", r.lookupA(r.dial("udp"), "www.example.test."))
	require.EqualValues(t, 1, rounds.Load())
}

func TestForwardsAreBounded(t *testing.T) {
	r := newFixture(t, "nameserver 127.0.0.1", func(*fixture, *dns.Msg) *dns.Msg { return nil })
	conn := r.dial("tcp") // unlike UDP, it loses no query
	for i := range maxForwards + 1 {
		require.NoError(t, conn.WriteMsg(question(fmt.Sprintf("n%d.example.test.", i))))
	}
	first, err := conn.ReadMsg()
	require.NoError(t, err)
	require.Equal(t, fmt.Sprintf("n%d.example.test.", maxForwards), first.Question[0].Name)
	require.Equal(t, dns.RcodeServerFailure, first.Rcode)
	require.Equal(t, "NOERROR, 10.96.1.1", r.lookupA(r.dial("udp"), web))
}

func TestConnectionsAreBounded(t *testing.T) {
	r := newFixture(t, "", fakeUpstream)
	var conn *dns.Conn
	for range maxConnections {
		conn = r.dial("tcp")
	}
	extra := r.dial("tcp")
	_, _, err := (&dns.Client{Timeout: 100 * time.Millisecond}).ExchangeWithConn(question(web), extra)
	require.ErrorIs(t, err, os.ErrDeadlineExceeded)
	require.NoError(t, conn.Close())
	require.NoError(t, extra.SetDeadline(time.Now().Add(testTimeout)))
	reply, err := extra.ReadMsg()
	require.NoError(t, err)
	require.Len(t, reply.Answer, 1)
}

// handlePacket passes a packet to a handler without resolvers, and returns its replies.
func handlePacket(t *testing.T, h *handler, port uint16, wire []byte) (replies []*dns.Msg) {
	t.Helper()
	var pending sync.WaitGroup
	var sent [][]byte
	h.handle(t.Context(), wire, client{udpPort: port, pending: &pending, send: func(wire []byte) { sent = append(sent, wire) }})
	pending.Wait()
	for _, wire := range sent {
		reply := new(dns.Msg)
		require.NoError(t, reply.Unpack(wire))
		require.True(t, port == 0 || len(wire) <= maxUDPSize)
		replies = append(replies, reply)
	}
	return replies
}

func offlineHandler() *handler {
	h := &handler{forwarder: forwarder{resolvers: fixedResolvers("")}, forwardSemaphore: make(chan struct{}, 1)}
	h.zone.Store(testZone())
	return h
}

func pack(tb testing.TB, m *dns.Msg) []byte {
	tb.Helper()
	wire, err := m.Pack()
	require.NoError(tb, err)
	return wire
}

func TestOnlyAParallelSearchGetsEmptyAnswers(t *testing.T) {
	h := offlineHandler()
	for _, step := range []struct {
		port  uint16
		name  string
		rcode int
	}{
		{1, "web.other.svc.cluster.local.", dns.RcodeNameError},
		{1, "web.svc.cluster.local.", dns.RcodeNameError},
		{2, web, dns.RcodeSuccess},
		{2, "web.svc.cluster.local.", dns.RcodeSuccess},
		{2, "web.corp.test.", dns.RcodeSuccess},
		{2, "web.other.svc.cluster.local.", dns.RcodeNameError},
		{2, "gone.svc.cluster.local.", dns.RcodeNameError},
		{258, "web.svc.cluster.local.", dns.RcodeNameError},
	} {
		require.Equal(t, step.rcode, handlePacket(t, h, step.port, pack(t, question(step.name)))[0].Rcode, step)
	}
}

func TestInvalidQueriesGetErrors(t *testing.T) {
	h := offlineHandler()
	for want, change := range map[int]func(*dns.Msg){
		dns.RcodeNotImplemented: func(m *dns.Msg) { m.Opcode = dns.OpcodeUpdate },
		dns.RcodeFormatError:    func(m *dns.Msg) { m.Question = nil },
		dns.RcodeBadVers:        func(m *dns.Msg) { m.SetEdns0(512, false).IsEdns0().SetVersion(1) },
		dns.RcodeRefused:        func(m *dns.Msg) { m.Question[0].Qtype = dns.TypeAXFR },
	} {
		query := question(web)
		change(query)
		require.Equal(t, want, handlePacket(t, h, 1, pack(t, query))[0].Rcode)
	}
}

// FuzzHandler checks that every query gets exactly one valid reply, and that nothing else gets any.
func FuzzHandler(f *testing.F) {
	for name := range strings.FieldsSeq("web out loop many _sql._tcp.db") {
		query := question(name + ".shop.svc.cluster.local.")
		f.Add(pack(f, query), uint16(0))
		query.Question[0].Qtype = dns.TypeANY
		f.Add(pack(f, query.SetEdns0(4096, true)), uint16(1))
	}
	f.Add(pack(f, new(dns.Msg).SetReply(question("10-1-0-2.shop.pod.cluster.local."))), uint16(1))
	f.Add([]byte("short"), uint16(1))
	h := offlineHandler()
	f.Fuzz(func(t *testing.T, wire []byte, port uint16) {
		replies := handlePacket(t, h, port, wire)
		if len(wire) < 12 || wire[2]&0x80 != 0 {
			require.Empty(t, replies)
			return
		}
		require.Len(t, replies, 1)
		require.True(t, replies[0].Response)
		require.Equal(t, uint16(wire[0])<<8|uint16(wire[1]), replies[0].Id)
	})
}
