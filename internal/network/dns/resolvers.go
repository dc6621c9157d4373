package dns

import (
	"fmt"
	"net/netip"
	"slices"
	"sync"

	"nodelet.dev/nodelet/internal/host/hostnet"
	"nodelet.dev/nodelet/runtime/convert"
)

const (
	// Port is the port of the server and of the host's resolvers.
	Port = 53
	// maxResolvers is the C library's limit.
	maxResolvers = 3
)

// Resolvers tracks the host's nameservers. It is safe for concurrent use.
type Resolvers struct {
	source func() hostnet.ResolvConf
	port   uint16
	self   netip.Addr

	mu        sync.Mutex // guards the fields below
	parsed    hostnet.ResolvConf
	servers   []netip.Addr // the one that answered last comes first
	preferred netip.Addr
	status    Upstream
}

// Upstream describes the host's resolvers.
type Upstream struct {
	// Fallback is a resolver that pods can reach without the agent. It is invalid if there is none.
	Fallback netip.Addr
	// Problem explains why external names may fail to resolve, or is "".
	Problem string
}

// NewResolvers tracks the resolv.conf that source returns. self is the server's own address, which is never used as an
// upstream.
func NewResolvers(source func() hostnet.ResolvConf, self netip.Addr) *Resolvers {
	return &Resolvers{source: source, port: Port, self: self}
}

// Upstream returns the current state.
func (r *Resolvers) Upstream() Upstream {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.refresh()
	return r.status
}

// current returns the servers in the order in which to try them. The caller must not modify the result.
func (r *Resolvers) current() []netip.Addr {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.source() != r.parsed {
		r.refresh()
	}
	return r.servers
}

// prefer moves a server to the front, so that a dead one delays only the first query.
func (r *Resolvers) prefer(server netip.Addr) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.preferred = server
	r.refresh()
}

func (r *Resolvers) refresh() {
	conf := r.source()
	r.parsed = conf
	if conf.Path == "" || conf.Problem != "" && len(r.servers) > 0 {
		return // without the file, the last servers are the best available
	}
	r.servers = r.parse(conf.Text)
	servers := slices.Concat(r.servers, r.parse(conf.SystemdUpstreams))
	var next Upstream
	switch at := slices.IndexFunc(servers, func(ip netip.Addr) bool { return ip.Is4() && !ip.IsLoopback() && !ip.IsUnspecified() }); {
	case conf.Problem != "":
		next.Problem = "Pods cannot resolve outside names: cannot read resolvConf: " + conf.Problem
	case len(servers) == 0:
		next.Problem = fmt.Sprintf("Pods cannot resolve outside names: %s lists no nameserver other than nodelet's own, %s", conf.Path, r.self)
	case at < 0:
		next.Problem = fmt.Sprintf("Pods cannot resolve outside names while nodelet is stopped: %s has no routable IPv4 nameserver", conf.Path)
	default:
		next.Fallback = servers[at]
	}
	r.status = next
}

func (r *Resolvers) parse(text string) []netip.Addr {
	var out []netip.Addr
	for _, server := range convert.ParseResolvConf(text).GetServers() {
		switch ip, err := netip.ParseAddr(server); {
		case err != nil || ip.Unmap() == r.self || len(out) == maxResolvers:
		case ip == r.preferred:
			out = slices.Insert(out, 0, ip)
		default:
			out = append(out, ip)
		}
	}
	return out
}
