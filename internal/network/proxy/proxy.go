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
	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/cache"
	"nodelet.dev/nodelet/internal/podsync/status"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/telemetry/events"
)

// What the state file has of Services.
const (
	noteAllocation = "ServiceAllocation"
	metaActive     = "servicesActive" // there may be rules, and names in hosts files
)

// Options are what a Proxy is built from.
type Options struct {
	// Off says why Services do nothing on this node, "" when they work.
	Off string
	// ClusterIPs is the range of their addresses, and ClusterDomain the end of their names.
	ClusterIPs    netip.Prefix
	ClusterDomain string
	Config        *config.Current
	Host          *hostnet.Monitor
	Pods          *cache.Cache
	Store         *store.Store
	Events        *events.Log
	// Rules lead traffic to pods; nil for pods that use nothing of the machine.
	Rules Rules
	// APIPort is the host port of the Kubernetes API for pods, or 0 if that is off.
	APIPort int32
	// DNS requires Rules.
	DNS DNSOptions
	// UpdateHosts writes the names of Services into the hosts file of a pod, if it has one.
	UpdateHosts func(p *corev1.Pod, ips []string, names string) error
}

// Proxy keeps rules and names as the Services of the node want them. Its methods are safe for
// concurrent use, except Set and SetEndpoints.
type Proxy struct {
	Options
	wake        chan struct{} // one token
	wakeLater   chan struct{} // likewise, for a round within batchDelay
	stops       *stops
	dnsRequests dnsRequests
	dnsChanged  host.Broadcast
	// allocated is what the state file has. It belongs to the goroutine that calls Set.
	allocated map[types.NamespacedName]services.Allocation
	// declared belongs to the same goroutine.
	declared services.Declared

	services atomic.Pointer[[]services.Service]
	facts    atomic.Pointer[facts]
}

// facts are what Run found out about the machine. They are immutable.
type facts struct {
	// other says who else serves Services on this machine, "" for nobody: names and rules are theirs.
	other string
	// problem is why there are no rules, "" when they are as they should be.
	problem string
	// listening are the ports on which programs of the machine listen.
	listening map[services.LocalPort]bool
	// resolved has the addresses of external names.
	resolved map[string][]netip.Addr
	dns      dnsFacts
}

// New returns a Proxy without Services.
func New(o Options) *Proxy {
	p := &Proxy{Options: o, wake: make(chan struct{}, 1), stops: newStops(), allocated: map[types.NamespacedName]services.Allocation{}}
	p.wakeLater = make(chan struct{}, 1)
	p.services.Store(&[]services.Service{})
	p.facts.Store(&facts{})
	o.Config.Notify(p.wake)
	o.Host.NotifyAddresses(p.wake)
	o.Host.NotifyResolvConf(p.wake)
	p.dnsRequests.pods, p.dnsRequests.served = map[types.UID]netip.Addr{}, make(chan struct{})
	notes, err := o.Store.LoadNotes(noteAllocation)
	if err != nil {
		klog.ErrorS(err, "Cannot read which addresses Services have; some may get others")
	}
	for key, text := range notes {
		var a services.Allocation
		if err := json.Unmarshal(text, &a); err != nil {
			klog.ErrorS(err, "Cannot read the address of a Service; it may get another one", "service", key)
			continue
		}
		p.allocated[pod.ParseKey(key)] = a
	}
	return p
}

// SetEndpoints takes all Endpoints and EndpointSlices, with their defaults, for the next call of Set.
func (p *Proxy) SetEndpoints(endpoints []*corev1.Endpoints, endpointSlices []*discoveryv1.EndpointSlice) {
	p.declared = services.Declare(endpoints, endpointSlices)
}

// Set takes all Services of the node, which have their defaults. Pods that start from then on know
// their names and addresses.
func (p *Proxy) Set(list []*corev1.Service) {
	manifests := len(list)
	if list = p.withAPIService(list); p.Off != "" || len(list)+len(p.allocated) == 0 {
		return
	}
	reserved := append(slices.Clip(p.Host.Addresses().Networks), netip.PrefixFrom(p.facts.Load().dns.address, 32))
	next := services.Allocate(list, p.allocated, services.Ranges{ClusterIPs: p.ClusterIPs, Networks: reserved})
	if len(next) > manifests {
		next[manifests].API = true
	}
	p.declared.Attach(next)
	put, left := map[string][]byte{}, p.allocated
	p.allocated = map[types.NamespacedName]services.Allocation{}
	for i := range next {
		key, a := pod.KeyOf(next[i].Service), next[i].Allocation()
		p.allocated[key] = a
		if had, known := left[key]; !known || !reflect.DeepEqual(had, a) {
			text, err := json.Marshal(a)
			if err != nil {
				panic("cannot encode an allocation: " + err.Error()) // a bug in the type
			}
			put[key.String()] = text
		}
	}
	var drop []string
	for key := range left {
		if _, still := p.allocated[key]; !still {
			drop = append(drop, key.String())
		}
	}
	if err := p.Store.Soon().SaveNotes(noteAllocation, put, drop); err != nil {
		klog.ErrorS(err, "Cannot store which addresses Services have")
	}
	p.services.Store(&next)
	p.Wake()
}

// Wake has rules and names looked at again.
func (p *Proxy) Wake() { host.Notify(p.wake) }

// PodChanged takes the newest report of a pod, which is in the cache already, and the one before it.
func (p *Proxy) PodChanged(before, r podsync.Report) {
	moved := before.Status == nil || r.Status == nil || before.Status.Phase != r.Status.Phase ||
		!slices.Equal(before.Status.PodIPs, r.Status.PodIPs)
	if len(*p.services.Load()) == 0 {
		switch {
		case !moved || !p.tracksPods():
		case p.keepsRules(before, r):
			host.Notify(p.wakeLater)
		default:
			p.Wake()
		}
		return
	}
	if !isReady(r.Status) {
		p.stops.settle(r.Pod.UID)
	}
	if moved || p.reselects(before.Pod, r.Pod) ||
		isReady(before.Status) != isReady(r.Status) || (before.Deletion == nil) != (r.Deletion == nil) {
		p.Wake()
	}
}

// reselects reports whether an update of a pod can change the endpoints of a Service. A round visits all pods.
func (p *Proxy) reselects(before, after *corev1.Pod) bool {
	if before == after {
		return false
	}
	return !reflect.DeepEqual(&before.Spec, &after.Spec) || slices.ContainsFunc(*p.services.Load(), func(s services.Service) bool {
		selector := labels.ValidatedSetSelector(s.Spec.Selector)
		return selector.Matches(labels.Set(before.Labels)) != selector.Matches(labels.Set(after.Labels))
	})
}

// keepsRules reports whether a pod's change leaves the rules and the hosts files of a node without Services as they are.
func (p *Proxy) keepsRules(before, r podsync.Report) bool {
	f := p.facts.Load().dns
	if before.Status == nil || r.Status == nil || !f.address.IsValid() {
		return false
	}
	old, current := podIPs(before.Status), podIPs(r.Status)
	if len(old) > 0 && len(current) > 0 && !slices.Equal(old, current) {
		return false
	}
	ip := firstIPv4(append(old, current...))
	return r.Pod.Spec.HostNetwork || !ip.IsValid() ||
		slices.ContainsFunc(f.clients, func(n netip.Prefix) bool { return !n.IsSingleIP() && n.Contains(ip) })
}

// active returns the Services that this node serves itself.
func (p *Proxy) active() []services.Service {
	if p.facts.Load().other != "" {
		return nil
	}
	return *p.services.Load()
}

// Env returns the variables by which the containers of a pod find Services.
func (p *Proxy) Env(of *corev1.Pod) []corev1.EnvVar {
	if links := of.Spec.EnableServiceLinks; links != nil && !*links {
		return nil
	}
	return services.Env(p.active(), of.Namespace)
}

// Hosts returns the names of Services as lines of the hosts files of a namespace.
func (p *Proxy) Hosts(namespace string) string {
	if len(p.active()) == 0 {
		return p.names(nil).Hosts(namespace)
	}
	return p.names(p.States()).Hosts(namespace)
}

func (p *Proxy) names(states []services.State) services.Names {
	f := p.facts.Load()
	return services.NamesOf(services.WithDNS(states, f.dns.address), p.ClusterDomain, f.resolved)
}

// States returns the Services that this node serves, with their addresses and current pods.
func (p *Proxy) States() []services.State {
	return services.Resolve(p.withAPIBackend(p.active()), p.pods(), p.facts.Load().listening)
}

// pods returns the pods that have not ended, by name.
func (p *Proxy) pods() []services.Pod {
	var out []services.Pod
	for _, r := range p.Pods.Started() {
		if r.Status == nil || status.Terminal(r.Status.Phase) {
			continue
		}
		stopping, ending := p.stops.of(r.Pod.UID)
		one := services.Pod{Pod: r.Pod, Ready: isReady(r.Status), Stopping: r.Deletion != nil || stopping, Ending: ending}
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
