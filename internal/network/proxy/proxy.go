package proxy

import (
	"cmp"
	"encoding/json"
	"net/netip"
	"reflect"
	"slices"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/hostnet"
	"nodelet.dev/nodelet/internal/network"
	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/cache"
	"nodelet.dev/nodelet/internal/podsync/status"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/telemetry/events"
)

// Keys in the state file.
const (
	allocationEntryKind = "ServiceAllocation"
	mayHaveRulesKey     = "servicesActive" // set while rules or hosts entries may exist
)

// Options configures a Proxy.
type Options struct {
	// DisabledReason is the reason why Services are disabled, or "".
	DisabledReason string
	// ClusterIPs is the Service CIDR.
	ClusterIPs    netip.Prefix
	ClusterDomain string
	Config        *config.Current
	Host          *hostnet.Monitor
	Pods          *cache.Cache
	Store         *store.Store
	Events        *events.Log
	// Rules is nil with a fake runtime.
	Rules Rules
	// APIPort is the host port of the Kubernetes API for pods, or 0 if that is off.
	APIPort int32
	// DNS requires Rules.
	DNS DNSOptions
	// IsStarting reports whether a rollout waits for a pod to listen. It may be nil, and must not change once the Proxy runs.
	IsStarting func(*corev1.Pod, pod.Observation) bool
	// UpdateHosts writes the names of Services into the hosts file of a pod, if it has one.
	UpdateHosts func(p *corev1.Pod, names string) error
}

// Proxy reconciles rules and names with the node's Services. Its methods are safe for concurrent use, except Set and
// SetEndpoints.
type Proxy struct {
	Options
	wake           chan struct{} // requests a sync
	wakeLater      chan struct{} // requests a sync within batchDelay
	containerStops *stopTracker
	dnsRequests    dnsRequests
	dnsChanged     host.Broadcast
	// allocated mirrors the state file. It is owned by the goroutine that calls Set.
	allocated map[types.NamespacedName]services.Allocation
	// endpointSlices is owned by the same goroutine.
	endpointSlices services.EndpointSliceIndex
	// closedUplinks mirrors the state file. It is owned by Run's goroutine.
	closedUplinks []string

	services atomic.Pointer[[]services.Service]
	snapshot atomic.Pointer[snapshot]
}

// snapshot is an immutable snapshot of the host's state, published by Run.
type snapshot struct {
	// otherProxy is another Service proxy on the host, such as kube-proxy. If it exists, nodelet writes no rules or names.
	otherProxy network.OtherProxy
	// problem is the reason why the rules could not be applied, or "".
	problem string
	// outages are the Services that have a destination and an outage.
	outages []services.Service
	// listening are the ports that host processes listen on.
	listening map[services.LocalPort]bool
	// resolved has the addresses of external names.
	resolved map[string][]netip.Addr
	dns      dnsStatus
}

// New returns a Proxy without Services.
func New(o Options) *Proxy {
	p := &Proxy{
		Options: o, wake: make(chan struct{}, 1), containerStops: newStopTracker(),
		allocated: map[types.NamespacedName]services.Allocation{},
	}
	p.wakeLater = make(chan struct{}, 1)
	p.services.Store(&[]services.Service{})
	p.snapshot.Store(&snapshot{})
	o.Config.Notify(p.wake)
	o.Host.NotifyAddresses(p.wake)
	o.Host.NotifyResolvConf(p.wake)
	p.dnsRequests.pods, p.dnsRequests.synced = map[types.UID]netip.Addr{}, make(chan struct{})
	stored, err := store.Collection[services.Allocation](allocationEntryKind).Load(o.Store)
	if err != nil {
		klog.ErrorS(err, "Cannot load all Service allocations; some Services may get new addresses")
	}
	for key, a := range stored {
		p.allocated[pod.ParseKey(key)] = a
	}
	return p
}

// SetEndpoints sets the defaulted Endpoints and EndpointSlices for the next call of Set.
func (p *Proxy) SetEndpoints(endpoints []*corev1.Endpoints, endpointSlices []*discoveryv1.EndpointSlice) {
	p.endpointSlices = services.IndexEndpointSlices(endpoints, endpointSlices)
}

// Set replaces the node's Services, which must be defaulted. Pods that start afterwards see their names and addresses.
func (p *Proxy) Set(list []*corev1.Service) {
	manifests := len(list)
	if list = p.withAPIService(list); p.DisabledReason != "" || len(list)+len(p.allocated) == 0 {
		return
	}
	reserved := append(slices.Clip(p.Host.Addresses().Networks), netip.PrefixFrom(p.snapshot.Load().dns.address, 32))
	next := services.Allocate(list, p.allocated, services.Ranges{ClusterIPs: p.ClusterIPs, Networks: reserved})
	if len(next) > manifests {
		next[manifests].IsAPIServer = true
	}
	p.endpointSlices.AttachEndpoints(next)
	put, previous := map[string][]byte{}, p.allocated
	p.allocated = map[types.NamespacedName]services.Allocation{}
	for i := range next {
		key, a := pod.KeyOf(next[i].Service), next[i].Allocation()
		p.allocated[key] = a
		if had, known := previous[key]; !known || !reflect.DeepEqual(had, a) {
			text, err := json.Marshal(a)
			if err != nil {
				panic("cannot encode an allocation: " + err.Error()) // a bug in the type
			}
			put[key.String()] = text
		}
	}
	var drop []string
	for key := range previous {
		if _, still := p.allocated[key]; !still {
			drop = append(drop, key.String())
		}
	}
	if err := p.Store.Async().SaveEntries(allocationEntryKind, put, drop); err != nil {
		klog.ErrorS(err, "Cannot store the Service allocations")
	}
	p.services.Store(&next)
	p.Wake()
}

// Wake requests a sync.
func (p *Proxy) Wake() { host.Notify(p.wake) }

// PodChanged handles a pod status update, which must already be in the cache.
func (p *Proxy) PodChanged(before, r podsync.Report) {
	phaseOrIPsChanged := before.Status == nil || r.Status == nil || before.Status.Phase != r.Status.Phase ||
		!slices.Equal(before.Status.PodIPs, r.Status.PodIPs)
	if len(*p.services.Load()) == 0 {
		switch {
		case !phaseOrIPsChanged || !p.tracksPods():
		case p.leavesRulesUnchanged(before, r):
			host.Notify(p.wakeLater)
		default:
			p.Wake()
		}
		return
	}
	p.containerStops.observe(r.Pod.UID, r.Observed.TakenAt, isReady(r.Status))
	if phaseOrIPsChanged || p.affectsEndpoints(before.Pod, r.Pod) || before.Record.PassedEarly(before.Pod) != r.Record.PassedEarly(r.Pod) ||
		isReady(before.Status) != isReady(r.Status) || (before.Deletion == nil) != (r.Deletion == nil) {
		p.Wake()
	}
}

// affectsEndpoints reports whether an update of a pod can change the endpoints of a Service. A sync visits all pods.
func (p *Proxy) affectsEndpoints(before, after *corev1.Pod) bool {
	if before == after {
		return false
	}
	if pod.DirectivesOf(before).Unproven != pod.DirectivesOf(after).Unproven {
		return true
	}
	return !reflect.DeepEqual(&before.Spec, &after.Spec) || slices.ContainsFunc(*p.services.Load(), func(s services.Service) bool {
		selector := labels.ValidatedSetSelector(s.Spec.Selector)
		return selector.Matches(labels.Set(before.Labels)) != selector.Matches(labels.Set(after.Labels))
	})
}

// leavesRulesUnchanged reports whether a pod's change leaves the rules and the hosts files of a node without Services as they are.
func (p *Proxy) leavesRulesUnchanged(before, r podsync.Report) bool {
	f := p.snapshot.Load().dns
	if before.Status == nil || r.Status == nil || !f.address.IsValid() {
		return false
	}
	old, current := podIPs(before.Status), podIPs(r.Status)
	if len(old) > 0 && len(current) > 0 && !slices.Equal(old, current) {
		return false
	}
	ip := firstIPv4(append(old, current...))
	return r.Pod.Spec.HostNetwork || !ip.IsValid() ||
		slices.ContainsFunc(f.podNetworks, func(n netip.Prefix) bool { return !n.IsSingleIP() && n.Contains(ip) })
}

// activeServices returns the Services that this node serves itself.
func (p *Proxy) activeServices() []services.Service {
	if p.snapshot.Load().otherProxy.Exists() {
		return nil
	}
	return *p.services.Load()
}

// unservedStates returns the Services of the manifests that another proxy keeps this node from serving.
func (p *Proxy) unservedStates() []services.State {
	other := p.snapshot.Load().otherProxy
	if !other.Exists() {
		return nil
	}
	return services.Unserved(slices.DeleteFunc(slices.Clone(*p.services.Load()), isAPI), p.pods(), p.outageBy(other))
}

func (p *Proxy) outageBy(other network.OtherProxy) services.Outage {
	return services.Outage{Cause: other.Cause(), Remedy: other.Remedy(p.Config.Load().JoinsCluster()), AffectsAllPorts: true}
}

// Env returns a pod's Service environment variables.
func (p *Proxy) Env(target *corev1.Pod) []corev1.EnvVar {
	if links := target.Spec.EnableServiceLinks; links != nil && !*links {
		return nil
	}
	return services.Env(p.activeServices(), target.Namespace)
}

// Hosts returns the Service lines of the hosts files in a namespace.
func (p *Proxy) Hosts(namespace string) string {
	if len(p.activeServices()) == 0 {
		return p.names(nil).Hosts(namespace)
	}
	return p.names(p.States()).Hosts(namespace)
}

func (p *Proxy) names(states []services.State) services.Names {
	f := p.snapshot.Load()
	return services.NamesOf(services.WithDNS(states, f.dns.address), p.ClusterDomain, f.resolved)
}

// States returns the Services that this node serves, with their addresses and current pods.
func (p *Proxy) States() []services.State {
	return services.Resolve(p.withAPIEndpoint(p.activeServices()), p.pods(), p.snapshot.Load().listening)
}

// TCPTargetPorts returns the ports of a pod to which Services send TCP connections.
func (p *Proxy) TCPTargetPorts(target *corev1.Pod) (ports []uint16) {
	for _, s := range p.activeServices() {
		if s.Selects(target) {
			ports = append(ports, s.TCPTargetPorts(target)...)
		}
	}
	return ports
}

// SendsTo reports whether some Service sends traffic to a pod.
func (p *Proxy) SendsTo(target *corev1.Pod) bool {
	return slices.ContainsFunc(p.activeServices(), func(s services.Service) bool { return s.SendsTo(target) })
}

// pods returns the non-terminal pods, sorted by name.
func (p *Proxy) pods() []services.Pod {
	var out []services.Pod
	for _, r := range p.Pods.Started() {
		if r.Status == nil || status.Terminal(r.Status.Phase) {
			continue
		}
		stop, draining := p.containerStops.state(r.Pod.UID)
		one := services.Pod{
			Pod: r.Pod, Ready: isReady(r.Status), PassedEarly: r.Record.PassedEarly(r.Pod), Draining: r.Deletion != nil || draining,
			Terminating: stop.terminating, Lingering: stop.lingers(), Starting: p.IsStarting != nil && p.IsStarting(r.Pod, r.Observed),
		}
		one.Address = firstIPv4(podIPs(r.Status))
		if r.Pod.Spec.HostNetwork && !one.Address.IsGlobalUnicast() { // the node has no IPv4 address that pods can reach
			one.Address = cmp.Or(p.Host.Addresses().ContainerGateway, one.Address)
		}
		out = append(out, one)
	}
	slices.SortFunc(out, func(a, b services.Pod) int {
		return cmp.Or(pod.CompareKeys(pod.KeyOf(a.Pod), pod.KeyOf(b.Pod)), cmp.Compare(a.UID, b.UID))
	})
	return out
}

func podIPs(st *corev1.PodStatus) (ips []string) {
	for _, ip := range st.PodIPs {
		ips = append(ips, ip.IP)
	}
	return ips
}

// firstIPv4 returns an invalid address if there is none.
func firstIPv4(ips []string) netip.Addr {
	for _, ip := range ips {
		if addr, err := netip.ParseAddr(ip); err == nil && addr.Is4() {
			return addr
		}
	}
	return netip.Addr{}
}

func isReady(st *corev1.PodStatus) bool {
	return st != nil && podutil.IsPodReadyConditionTrue(*st)
}
