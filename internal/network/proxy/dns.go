package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/network/dns"
	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/podsync/status"
	"nodelet.dev/nodelet/internal/store"
)

const (
	// metaDNS is stored so that the server keeps its address across restarts.
	metaDNS store.Value[storedDNSAddress] = "dnsAddress"
	// dnsWait limits how long a pod's start waits for the DNS rules.
	dnsWait = time.Minute
)

// DNSOptions configure the DNS server. The zero value turns it off.
type DNSOptions struct {
	// Serve starts the server when the first pod starts. If it is false, queries from pods that already use the
	// server's address are redirected to the host's resolver.
	Serve bool
	// Agent distinguishes several agents on one host. It is "" for the default agent.
	Agent  string
	BootID string
}

// storedDNSAddress is the persisted nameserver address that existing sandboxes use. It is valid only until the next reboot.
type storedDNSAddress struct {
	Address netip.Addr `json:"address"`
	BootID  string     `json:"bootID"`
}

// dnsStatus is the result of the last sync.
type dnsStatus struct {
	// attempted is false until the first attempt to serve, and address is valid if the last one succeeded.
	attempted   bool
	address     netip.Addr
	podNetworks []netip.Prefix
	// timedOut means that the last attempt timed out. The other fields then keep their previous values.
	timedOut bool
}

// dnsRequests has the addresses of the pods that called AwaitDNS, which the cache may not have yet.
type dnsRequests struct {
	mu   sync.Mutex // guards the fields below
	pods map[types.UID]netip.Addr
	// synced is closed after the next sync.
	synced chan struct{}
}

// add records a request, and returns the channel of the sync that will handle it.
func (r *dnsRequests) add(uid types.UID, client netip.Addr) chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pods[uid] = client
	return r.synced
}

// AwaitDNS waits until the DNS and Service rules accept traffic from the pod's ips, which are empty before it has a
// sandbox. It returns the server's address, or "" if the pod must use other resolvers.
func (p *Proxy) AwaitDNS(ctx context.Context, target *corev1.Pod, ips []string) string {
	if !p.tracksPods() {
		return ""
	}
	var client netip.Addr
	if !target.Spec.HostNetwork {
		if client = firstIPv4(ips); len(ips) > 0 && !client.IsValid() {
			return "" // the server has only IPv4
		}
	}
	ctx, cancel := context.WithTimeout(ctx, dnsWait)
	defer cancel()
	// Many programs read resolv.conf only once, so wait for another sync if nft timed out.
	for last := chan struct{}(nil); ctx.Err() == nil; {
		synced, f := p.dnsRequests.add(target.UID, client), p.snapshot.Load().dns
		pending := p.DNS.Serve && !f.attempted || client.IsValid() && !contains(f.podNetworks, client)
		if !pending || synced == last || last != nil && !f.timedOut {
			break
		}
		p.Wake()
		select {
		case <-synced:
			last = synced
		case <-ctx.Done():
		}
	}
	if address := p.snapshot.Load().dns.address; address.IsValid() {
		return address.String()
	}
	return ""
}

// DNSServer returns the address at which the server answers pods now, or the zero value.
func (p *Proxy) DNSServer() netip.Addr {
	address := p.snapshot.Load().dns.address
	text := address.String()
	takesPort := func(s services.Service) bool {
		return s.Spec.ClusterIP == text && slices.ContainsFunc(s.Spec.Ports, func(p corev1.ServicePort) bool { return p.Port == dns.Port })
	}
	if slices.ContainsFunc(p.activeServices(), takesPort) {
		return netip.Addr{}
	}
	return address
}

// DNSAddress returns the address to which pods send their queries, also while the server does not answer, or the zero value.
func (p *Proxy) DNSAddress() netip.Addr {
	if address := p.snapshot.Load().dns.address; address.IsValid() {
		return address
	}
	return p.loadDNSAddress()
}

// loadDNSAddress returns the address that was stored since the last boot, or the zero value.
func (p *Proxy) loadDNSAddress() netip.Addr {
	stored, err := metaDNS.Load(p.Store)
	if err != nil {
		klog.ErrorS(err, "Cannot load the DNS server's address; it may change")
	}
	if err != nil || !stored.Address.Is4() || stored.BootID != p.DNS.BootID {
		return netip.Addr{}
	}
	return stored.Address
}

// DNSChanged returns a channel that is closed when the server next becomes available or unavailable.
func (p *Proxy) DNSChanged() <-chan struct{} { return p.dnsChanged.Next() }

func contains(networks []netip.Prefix, ip netip.Addr) bool {
	return slices.ContainsFunc(networks, func(p netip.Prefix) bool { return p.Contains(ip) })
}

// nameserver runs the DNS server and computes its route. It is owned by Run's goroutine.
type nameserver struct {
	proxy       *Proxy
	route       DNSRoute
	podNetworks []netip.Prefix // the networks of all pods
	resolvers   *dns.Resolvers
	link        *dns.Link
	server      *dns.Server
	// listenErr is why the server does not listen.
	listenErr error
	// dnsRulesErr is the error of the last attempt to add the DNS rules. It stays nil once the kernel has accepted them.
	dnsRulesErr   error
	rulesFailedAt time.Time
	rulesAccepted bool
	// problem and upstreamProblem are the messages last reported as events.
	problem, upstreamProblem string
}

func newNameserver(p *Proxy) *nameserver {
	n := &nameserver{proxy: p}
	if address := p.loadDNSAddress(); address.IsValid() {
		n.setAddress(address)
	}
	return n
}

func (n *nameserver) setAddress(address netip.Addr) {
	n.route = DNSRoute{Address: address, Link: dns.LinkName(n.proxy.DNS.Agent)}
	n.resolvers = dns.NewResolvers(n.proxy.Host.ResolvConf, address)
}

// store persists the address, or deletes the stored one if there is none.
func (n *nameserver) store() {
	var err error
	db := n.proxy.Store.Async()
	if n.route.Address.IsValid() {
		err = metaDNS.Save(db, storedDNSAddress{n.route.Address, n.proxy.DNS.BootID})
	} else {
		err = metaDNS.Delete(db)
	}
	if err != nil {
		klog.ErrorS(err, "Cannot store the address of the DNS server")
	}
}

// takePodIPs returns the IPs of all pods (the zero Addr for a pod without its own IP), and a function that unblocks
// the callers of AwaitDNS.
func (n *nameserver) takePodIPs() (podIPs []netip.Addr, release func()) {
	p := n.proxy
	if p.tracksPods() || n.route.Address.IsValid() {
		for _, one := range p.pods() {
			if one.Spec.HostNetwork {
				one.Address = netip.Addr{}
			}
			podIPs = append(podIPs, one.Address)
		}
	}
	r := &p.dnsRequests
	r.mu.Lock()
	defer r.mu.Unlock()
	for uid, ip := range r.pods {
		podIPs = append(podIPs, ip)
		if cached, known := p.Pods.Get(uid); !known || cached.Status != nil && status.Terminal(cached.Status.Phase) {
			delete(r.pods, uid)
		}
	}
	synced := r.synced
	r.synced = make(chan struct{})
	return podIPs, func() { close(synced) }
}

// needed reports whether DNS needs rules. Once started, the server outlives the last pod, so that the next
// one starts without delay.
func (n *nameserver) needed(podIPs []netip.Addr) bool {
	return n.server != nil || len(podIPs) > 0 && (n.proxy.DNS.Serve || n.route.Address.IsValid())
}

// prepare starts or stops the server, and updates where the rules send DNS queries.
func (n *nameserver) prepare(ctx context.Context, podIPs []netip.Addr, states []services.State) {
	p := n.proxy
	if len(podIPs) == 0 && n.server == nil {
		n.podNetworks = nil
	}
	n.podNetworks = clientNetworks(n.podNetworks, podIPs, p.Host.Addresses(), currentNetworks)
	n.listenErr = nil
	if !n.needed(podIPs) || p.snapshot.Load().otherProxy.Exists() {
		n.stop()
		n.releaseAddress()
		return
	}
	if !n.route.Address.IsValid() {
		ranges := services.Ranges{ClusterIPs: p.ClusterIPs, Networks: p.Host.Addresses().Networks}
		address, found := services.DNSAddress(p.activeServices(), ranges, p.DNS.Agent, dns.HasHostRoute)
		if !found {
			n.listenErr = fmt.Errorf("cannot serve DNS: no address is free in services.clusterIPRange %s", p.ClusterIPs)
			return
		}
		n.setAddress(address)
		n.store()
	}
	if n.server != nil && !n.link.HasRoute() {
		n.stop()
	}
	if n.server == nil && p.DNS.Serve {
		if n.link, n.listenErr = dns.OpenLink(n.route.Link, n.route.Address); n.listenErr == nil {
			n.server, n.route.LinkIndex = dns.Serve(ctx, n.link.UDP, n.link.TCP, n.zone(states), n.resolvers), n.link.Index
		}
	}
	upstream := n.resolvers.Upstream()
	if upstream.Problem != n.upstreamProblem && upstream.Problem != "" {
		p.Events.Node(corev1.EventTypeWarning, "DNSUpstreamProblem", upstream.Problem)
	}
	n.upstreamProblem, n.route.Fallback = upstream.Problem, upstream.Fallback
	n.route.Clients = n.podNetworks
}

// apply programs the Service and DNS rules. If the kernel rejects the DNS rules, it applies the Service rules alone.
func (n *nameserver) apply(ctx context.Context, states []services.State) error {
	rules, access := n.proxy.Rules, n.proxy.access(n.podNetworks)
	needsFIB := n.route.Address.IsValid() || len(access.LocalNetworks) > 0
	if n.dnsRulesErr == nil || time.Since(n.rulesFailedAt) >= retryPeriod {
		rules.SetDNS(n.route)
		rules.SetAccess(access)
		err := rules.Apply(ctx, states)
		n.dnsRulesErr, n.rulesAccepted = nil, n.rulesAccepted || err == nil && needsFIB
		if err == nil || errors.Is(err, errNFTTimeout) || n.rulesAccepted || !needsFIB || len(states) == 0 {
			return err
		}
		n.dnsRulesErr, n.rulesFailedAt = fmt.Errorf("cannot add the DNS rules, which need nft_fib: %w", err), time.Now()
	}
	access.SkipReversePathCheck = true
	rules.SetDNS(DNSRoute{})
	rules.SetAccess(access)
	return rules.Apply(ctx, states)
}

func (n *nameserver) zone(states []services.State) *dns.Zone {
	return dns.NewZone(n.proxy.ClusterDomain, services.WithDNS(states, n.route.Address))
}

// publish updates the zone after the rules were applied, so that no name resolves to an address without rules.
func (n *nameserver) publish(states []services.State, rulesErr error) dnsStatus {
	if n.server == nil && n.listenErr == nil {
		return dnsStatus{attempted: n.proxy.snapshot.Load().otherProxy.Exists(), podNetworks: n.podNetworks}
	}
	if n.server != nil {
		n.server.SetZone(n.zone(states))
	}
	if n.listenErr == nil && errors.Is(rulesErr, errNFTTimeout) {
		f := n.proxy.snapshot.Load().dns
		f.timedOut = true
		return f
	}
	f, problem := dnsStatus{attempted: true, address: n.route.Address, podNetworks: n.podNetworks}, ""
	if err := cmp.Or(n.listenErr, rulesErr, n.dnsRulesErr); err != nil {
		f, problem = dnsStatus{attempted: true, podNetworks: n.podNetworks}, err.Error()
	}
	switch {
	case problem == n.problem:
	case problem != "":
		n.proxy.Events.Node(corev1.EventTypeWarning, "DNSUnavailable", problem+"; pods use the machine's resolvers and their hosts files")
	default:
		n.proxy.Events.Node(corev1.EventTypeNormal, "DNSAvailable", "Pods use the DNS server at "+f.address.String())
	}
	n.problem = problem
	return f
}

func (n *nameserver) stop() {
	if n.server != nil {
		n.link.Remove()
		n.server.Close()
		n.link, n.server = nil, nil
	}
}

func (n *nameserver) releaseAddress() {
	if n.route.Address.IsValid() {
		n.route = DNSRoute{}
		n.store()
	}
}

// shutdown stops the server. It returns the route that applies while the agent is down, and whether that has changed.
func (n *nameserver) shutdown() (route DNSRoute, changed bool) {
	n.stop()
	r := &n.proxy.dnsRequests
	r.mu.Lock()
	close(r.synced) // no further sync will release waiting pods
	r.mu.Unlock()
	before := n.route
	if n.proxy.Pods.Len() == 0 {
		n.releaseAddress()
	} else if n.route.Address.IsValid() {
		n.route.Fallback = n.resolvers.Upstream().Fallback
	}
	return n.route, !reflect.DeepEqual(before, n.route)
}
