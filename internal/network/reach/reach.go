package reach

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/network/dns"
)

// Path is a path of pod traffic through the host.
type Path int

// The paths, in the order of their importance.
const (
	// DNS leads from a pod to the agent's DNS server.
	DNS Path = iota
	// ClusterIP leads from a pod through a Service address to another pod.
	ClusterIP
	// Probe leads from the host to a pod, as the probes and hooks of the agent do.
	Probe
	// Outbound leads from a pod to another interface of the host.
	Outbound
	// Host leads from a pod to a process of the host.
	Host
	// Inbound leads from another interface through a published port to a pod.
	Inbound
)

// String returns the path's destination, in a form that fits after "to".
func (p Path) String() string {
	return [...]string{"the DNS server", "ClusterIPs", "pods", "other networks", "the host", "node ports and host ports"}[p]
}

// Source returns where the path begins, in a form that fits after "from".
func (p Path) Source() string {
	return [...]string{"pods", "pods", "the host", "pods", "pods", "outside"}[p]
}

const (
	// attempts and attemptTimeout bound each path's test. Repeating it tolerates a lost packet and a busy machine.
	attempts       = 3
	attemptTimeout = time.Second
)

// ErrNoRoute means that the pod network gives pods no route to Service addresses.
var ErrNoRoute = errors.New("pods have no route to the DNS server and to ClusterIPs")

// Pod is a sandbox on the pod network.
type Pod struct {
	// PID is a process in its network namespace.
	PID int
	IP  netip.Addr
}

// Options describe a test.
type Options struct {
	// Client sends to the other destinations, and Server is the endpoint of the Service and the node port.
	Client, Server Pod
	// ClusterIPs is the Service range.
	ClusterIPs netip.Prefix
	// DNS is the address of the agent's DNS server. If it is invalid, that path is not tested.
	DNS netip.Addr
	// Domain is the cluster domain, for which the server asks no other resolver.
	Domain string
}

// Report lists the tested paths in order.
type Report struct{ Open, Blocked []Path }

// Test sends packets along each path. An error means that it could not test, or could not clean up.
func Test(ctx context.Context, o Options) (report Report, err error) {
	r := &rig{options: o}
	defer func() { err = errors.Join(err, r.close()) }()
	if err := r.open(ctx); err != nil {
		return report, err
	}
	probes := [...]func(context.Context) error{
		DNS:       r.query,
		ClusterIP: r.connectTo(netip.AddrPortFrom(r.clusterIP, servicePort).String()),
		Probe:     r.probe,
		Outbound:  r.connectTo(r.link.TCP.Addr().String()),
		Host:      r.connectTo(r.host.Addr().String()),
		Inbound:   r.receive,
	}
	first := DNS
	if !o.DNS.IsValid() {
		first++
	}
	var open [len(probes)]bool
	var all sync.WaitGroup
	for path := first; path <= Inbound; path++ {
		all.Go(func() { open[path] = succeeds(ctx, probes[path]) })
	}
	all.Wait()
	for path := first; path <= Inbound; path++ {
		if open[path] {
			report.Open = append(report.Open, path)
		} else {
			report.Blocked = append(report.Blocked, path)
		}
	}
	return report, ctx.Err()
}

func succeeds(ctx context.Context, probe func(context.Context) error) bool {
	for range attempts {
		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		err := probe(attempt)
		cancel()
		if err == nil {
			return true
		}
	}
	return false
}

func (r *rig) connectTo(address string) func(context.Context) error {
	return func(ctx context.Context) error {
		conn, err := r.options.Client.dial(ctx, "tcp4", address)
		if err != nil {
			return err
		}
		return conn.Close()
	}
}

// probe connects from the host to the server.
func (r *rig) probe(ctx context.Context) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp4", r.backend.Addr().String())
	if err != nil {
		return err
	}
	return conn.Close()
}

func (r *rig) query(ctx context.Context) error {
	return r.options.Client.query(ctx, r.options.DNS, r.options.Domain)
}

// receive sends a datagram from the outside to the node port, and the server's reply back.
func (r *rig) receive(ctx context.Context) error {
	deadline, _ := ctx.Deadline()
	to := netip.AddrPortFrom(dns.HostAddress(), r.nodePort())
	message := []byte(Table)
	for _, hop := range [][2]*net.UDPConn{{r.link.UDP, r.published}, {r.published, r.link.UDP}} {
		_, err := hop[0].WriteToUDPAddrPort(message, to)
		if err := errors.Join(err, hop[1].SetReadDeadline(deadline)); err != nil {
			return err
		}
		if _, to, err = hop[1].ReadFromUDPAddrPort(message); err != nil {
			return err
		}
	}
	return nil
}

// DNSServer returns the address at which an agent serves DNS now, or the zero value. agent is as for [dns.LinkName].
func DNSServer(agent string) (netip.Addr, error) {
	link, err := netlink.LinkByName(dns.LinkName(agent))
	if _, missing := errors.AsType[netlink.LinkNotFoundError](err); missing {
		return netip.Addr{}, nil
	} else if err != nil {
		return netip.Addr{}, err
	}
	routes, err := netlink.RouteList(link, unix.AF_INET)
	if err != nil || len(routes) == 0 {
		return netip.Addr{}, err
	}
	address, _ := netip.AddrFromSlice(routes[0].Dst.IP.To4())
	return address, routesThrough(address, link.Attrs().Index)
}
