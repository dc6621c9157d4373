package dns

import (
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"nodelet.dev/nodelet/internal/host/readlimit"
	"nodelet.dev/nodelet/runtime/convert"
)

const (
	// Port is the port of the server and of the machine's resolvers.
	Port = 53
	// maxResolvers is the C library's limit.
	maxResolvers = 3
	// rereadAfter is the age at which a query causes resolv.conf to be read again. An idle server reads nothing.
	rereadAfter = time.Second
	// resolvedStub is the address of systemd-resolved, and resolvedUplinks lists the servers behind it.
	resolvedStub    = "127.0.0.53"
	resolvedUplinks = "/run/systemd/resolve/resolv.conf"
)

// Resolvers follows the nameservers of the machine. It is safe for concurrent use.
type Resolvers struct {
	path, uplinksPath string
	port              uint16
	self              netip.Addr
	changed           func()

	mu        sync.Mutex // guards the fields below
	read      time.Time
	servers   []netip.Addr // the one that answered last comes first
	preferred netip.Addr
	status    Upstream
}

// Upstream describes the resolvers of the machine.
type Upstream struct {
	// Fallback is a resolver that pods can reach without the agent. It is invalid if there is none.
	Fallback netip.Addr
	// Problem explains why outside names do not always resolve, or is "".
	Problem string
}

// NewResolvers follows the file at path; "" means no resolvers. self is the server's own address, which is
// never used. changed must not block, and is called when the result of Upstream changes.
func NewResolvers(path string, self netip.Addr, changed func()) *Resolvers {
	return &Resolvers{path: path, uplinksPath: resolvedUplinks, port: Port, self: self, changed: changed}
}

// Upstream reads the configuration and returns its current state.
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
	if time.Since(r.read) >= rereadAfter {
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
	if r.read = time.Now(); r.path == "" {
		return
	}
	servers, err := r.load(r.path)
	if err != nil && len(r.servers) > 0 {
		return // the file is probably being replaced
	}
	r.servers = servers
	if slices.Contains(servers, netip.MustParseAddr(resolvedStub)) {
		uplinks, _ := r.load(r.uplinksPath) // reported below as a missing fallback
		servers = slices.Concat(servers, uplinks)
	}
	var next Upstream
	switch at := slices.IndexFunc(servers, func(ip netip.Addr) bool { return ip.Is4() && !ip.IsLoopback() && !ip.IsUnspecified() }); {
	case err != nil:
		next.Problem = fmt.Sprintf("Pods cannot resolve outside names: cannot read resolvConf: %v", err)
	case len(servers) == 0:
		next.Problem = fmt.Sprintf("Pods cannot resolve outside names: %s lists no nameserver other than nodelet's own, %s", r.path, r.self)
	case at < 0:
		next.Problem = fmt.Sprintf("Pods cannot resolve outside names while nodelet is stopped: %s has no routable IPv4 nameserver", r.path)
	default:
		next.Fallback = servers[at]
	}
	if next != r.status {
		r.status = next
		r.changed()
	}
}

func (r *Resolvers) load(path string) ([]netip.Addr, error) {
	text, err := readlimit.File(path, readlimit.System)
	if err != nil {
		return nil, err
	}
	var out []netip.Addr
	for _, server := range convert.ParseResolvConf(string(text)).GetServers() {
		switch ip, err := netip.ParseAddr(server); {
		case err != nil || ip.Unmap() == r.self || len(out) == maxResolvers:
		case ip == r.preferred:
			out = slices.Insert(out, 0, ip)
		default:
			out = append(out, ip)
		}
	}
	return out, nil
}
