package enforcer

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/network/dns"
	"nodelet.dev/nodelet/internal/network/policies"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/cache"
)

const (
	// adoptionTimeout limits the wait for adopted pods to be inspected. The rules are unchanged until then.
	adoptionTimeout = 10 * time.Second
	// syncTimeout is long, because pods start without their rules after it. The first call of nft after a boot waits for kernel modules.
	syncTimeout = time.Minute
	// runtimeTimeout keeps a runtime that hangs from delaying the rules.
	runtimeTimeout = 3 * time.Second
	// retryPeriod is the delay after a failure.
	retryPeriod = 5 * time.Second
	// batchDelay coalesces the reports of pods, and limits the rate of repairs when another program keeps changing the table.
	batchDelay = 100 * time.Millisecond
)

var (
	errStopped = errors.New("the agent is stopping, and cannot enforce NetworkPolicies for a new container")
	errCluster = errors.New("this node belongs to a cluster, where only the cluster's own NetworkPolicies apply")
	errBypass  = errors.New("the pod network bypasses this machine, which is not the gateway of its pods; use the CNI plug-in bridge")
)

// Options configures an Enforcer.
type Options struct {
	Config *config.Current
	Pods   *cache.Cache
	Filter Filter
	// DNSAddress returns the address to which pods send their queries, or the zero value. DNSChanged signals its next change.
	DNSAddress func() netip.Addr
	DNSChanged func() <-chan struct{}
	// WithConfiguredLabels adds the setting namespaceLabels to the labels of the Namespace manifests.
	WithConfiguredLabels func(map[string]map[string]string) map[string]map[string]string
	// PodsBypassHost asks the runtime whether the machine is not the gateway of its pods.
	PodsBypassHost func(context.Context) (bool, error)
}

// Enforcer keeps the rules in step with the policies and the pods. Its methods are safe for concurrent use.
type Enforcer struct {
	Options
	wake    chan struct{}
	stopped chan struct{}
	// bypassChecked belongs to Run. It means that the runtime has confirmed that the machine is the pods' gateway.
	bypassChecked bool

	mu sync.Mutex // guards the fields below
	// declared are the policies of the manifests, and set is what this node enforces: in a cluster, nothing.
	declared []policies.Policy
	set      policies.Set
	// starts has the addresses with which pods have called Await.
	starts map[types.UID]sighting
	// synced is closed after the next sync.
	synced chan struct{}
	last   result
}

// result is the outcome of a sync.
type result struct {
	rules     policies.Rules
	endpoints []policies.Endpoint
	dns       netip.Addr
	err       error
}

// New returns an Enforcer without policies.
func New(o Options) *Enforcer {
	e := &Enforcer{
		Options: o, wake: make(chan struct{}, 1), stopped: make(chan struct{}), starts: map[types.UID]sighting{}, synced: make(chan struct{}),
	}
	o.Config.Notify(e.wake)
	return e
}

// Set replaces the policies and the labels of the Namespace manifests. They apply to each container that is created afterwards.
func (e *Enforcer) Set(set policies.Set) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.declared = set.Policies
	if !e.Config.Load().JoinsCluster() {
		e.set = set
		host.Notify(e.wake)
	}
}

// State returns the policies, and why the last sync did not enforce them, or nil.
func (e *Enforcer) State() ([]policies.Policy, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.Config.Load().JoinsCluster() {
		return e.declared, errCluster
	}
	return e.declared, e.last.err
}

// Check returns why policies cannot be enforced, or nil. It also works on a node that has none.
func (e *Enforcer) Check(ctx context.Context) error {
	if _, err := e.State(); err != nil {
		return err
	}
	if bypass, _ := e.PodsBypassHost(ctx); bypass {
		return errBypass
	}
	return e.Filter.Check(ctx)
}

// Await returns once the rules know the addresses of a pod that is about to get a container. That holds for a pod that no policy selects
// too, because the rules may still allow connections for the last owner of its address. If the rules cannot be applied, Await returns
// nil as well, and State has the error.
func (e *Enforcer) Await(ctx context.Context, p *corev1.Pod, ips []string) error {
	e.mu.Lock()
	e.starts[p.UID] = sighting{pod: p, ips: ips, at: time.Now()}
	synced, hasPolicies := e.synced, len(e.set.Policies) > 0
	e.mu.Unlock()
	if !hasPolicies || len(ips) == 0 {
		return nil
	}
	host.Notify(e.wake)
	select {
	case <-synced:
		return nil
	case <-e.stopped:
		return errStopped
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Forget drops the addresses of a terminated pod.
func (e *Enforcer) Forget(uid types.UID) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.starts, uid)
}

// BlocksDNS reports whether policies keep a pod from the node's DNS server.
func (e *Enforcer) BlocksDNS(r *podsync.Report) bool {
	e.mu.Lock()
	last := e.last
	e.mu.Unlock()
	server := netip.AddrPortFrom(last.dns, dns.Port)
	return slices.ContainsFunc(last.endpoints, func(from policies.Endpoint) bool {
		return from.Pod.UID == r.Pod.UID && from.Address.Is4() &&
			(!last.rules.Allows(from.Address, server, corev1.ProtocolUDP) || !last.rules.Allows(from.Address, server, corev1.ProtocolTCP))
	})
}

// Run syncs until ctx is done, and leaves the rules in place. On a node without policies, it only sleeps.
func (e *Enforcer) Run(ctx context.Context) error {
	defer close(e.stopped)
	adoption, cancel := context.WithTimeout(ctx, adoptionTimeout)
	e.Pods.WaitForSync(adoption)
	cancel()
	var watcher sync.WaitGroup
	defer watcher.Wait()
	tableChanged := make(chan struct{}, 1)
	watch := sync.OnceFunc(func() { watcher.Go(func() { e.Filter.Watch(ctx, func() { host.Notify(tableChanged) }) }) })
	for mayHaveRules := e.Filter.Exists(); ctx.Err() == nil; {
		podsChanged, dnsChanged := e.Pods.Changed.Next(), e.DNSChanged()
		var retry <-chan time.Time
		var isDone bool
		if mayHaveRules, isDone = e.sync(ctx, mayHaveRules); !isDone {
			retry = time.After(retryPeriod)
		}
		if mayHaveRules {
			watch()
		}
		if !mayHaveRules || !isDone {
			podsChanged = nil
		}
		select {
		case <-podsChanged:
			e.batch(ctx)
		case <-tableChanged:
			e.batch(ctx)
		case <-dnsChanged:
		case <-retry:
		case <-e.wake:
		case <-ctx.Done():
		}
	}
	return nil
}

// batch delays a sync, unless a pod waits for it.
func (e *Enforcer) batch(ctx context.Context) {
	select {
	case <-time.After(batchDelay):
	case <-e.wake:
	case <-ctx.Done():
	}
}

// sync applies or removes the rules, and releases the callers of Await. It reports whether rules may exist now, and whether it needs no
// retry.
func (e *Enforcer) sync(ctx context.Context, hadRules bool) (hasRules, isDone bool) {
	e.mu.Lock()
	set, starts, synced := e.set, maps.Clone(e.starts), e.synced
	e.synced = make(chan struct{})
	e.mu.Unlock()

	var r result
	limited, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	switch {
	case len(set.Policies) > 0:
		r = e.apply(limited, set, endpointsOf(e.Pods.Started(), starts))
		hasRules, isDone = true, r.err == nil
	case !hadRules:
		isDone = true
	case !e.Pods.Sources().Complete(): // after a loss of the state file, the policies are unknown until their source is read
		hasRules = true
	default:
		err := e.Filter.Remove(limited, endpointsOf(e.Pods.Started(), starts))
		hasRules, isDone = err != nil, err == nil
		if err != nil {
			klog.ErrorS(err, "Cannot remove the rules of deleted NetworkPolicies")
		}
	}
	if ctx.Err() != nil {
		return hasRules, false // the waiting pods get errStopped
	}

	e.mu.Lock()
	defer e.mu.Unlock()
	if r.err != nil && e.last.err == nil {
		klog.ErrorS(r.err, "Cannot enforce NetworkPolicies")
	}
	e.last = r
	close(synced)
	return hasRules, isDone
}

func (e *Enforcer) apply(ctx context.Context, set policies.Set, endpoints []policies.Endpoint) result {
	if !e.bypassChecked {
		asking, cancel := context.WithTimeout(ctx, runtimeTimeout)
		bypass, err := e.PodsBypassHost(asking)
		cancel()
		if bypass { // such a bridge usually is the LAN, whose packets must not pass the machine's firewall
			return result{err: errBypass}
		}
		e.bypassChecked = err == nil && len(endpoints) > 0 // without pods, the network may not be configured yet
	}
	set.Namespaces = e.WithConfiguredLabels(set.Namespaces)
	r := result{endpoints: endpoints, dns: e.DNSAddress()}
	r.rules = set.Rules(endpoints, r.dns)
	r.err = e.Filter.Apply(ctx, r.rules, endpoints, r.dns)
	return r
}
