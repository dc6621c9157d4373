package proxy

import (
	"cmp"
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/network"
	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/pod"
)

const (
	// initialSyncTimeout limits the wait for adopted pods to be inspected. The rules are unchanged until then.
	initialSyncTimeout = 10 * time.Second
	// checkPeriod is how often the host is checked for other Service proxies and for listening sockets.
	checkPeriod = time.Minute
	// repairDelay limits the rate of repairs when another program keeps changing the table.
	repairDelay = 250 * time.Millisecond
	// batchDelay coalesces pod changes that affect no rule, because a sync visits all pods.
	batchDelay = 3 * time.Second
	// retryPeriod is the delay after the rules failed to apply.
	retryPeriod = 10 * time.Second
	// lookupPeriod is how often ExternalNames are resolved, and lookupRetry the delay after a failure.
	lookupPeriod  = 5 * time.Minute
	lookupRetry   = 30 * time.Second
	lookupTimeout = 5 * time.Second
	// endpointWait is how long packets to a Service without endpoints are dropped instead of rejected, so that clients
	// retry. It covers most updates and a boot.
	endpointWait = 30 * time.Second
)

// Rules programs the kernel to route Service traffic.
type Rules interface {
	// Apply sets the rules for the Services, or removes them if none are needed.
	Apply(ctx context.Context, states []services.State) error
	// SetDNS sets the route that the next Apply includes.
	SetDNS(r DNSRoute)
	// SetAccess sets the restrictions that the next Apply includes.
	SetAccess(a Access)
	// Check looks for another Service proxy on the host. If the table has been removed, the next Apply recreates it.
	Check() network.OtherProxy
	// Watch calls changed whenever the rules may have been modified, until ctx ends. The next Apply
	// repairs them.
	Watch(ctx context.Context, changed func())
	// Listening returns the ports that host processes listen on.
	Listening() map[services.LocalPort]bool
}

// loop is the state of Run's goroutine.
type loop struct {
	*Proxy
	// mayHaveRules means that rules or hosts entries may exist.
	mayHaveRules  bool
	lastHostCheck time.Time
	nameserver    *nameserver
	// states are those of the last sync, and nil before the first.
	states []services.State
	// hosts is the last content written to each pod's hosts file.
	hosts map[types.UID]string
	// emptySince records since when each Service has had no endpoints.
	emptySince map[types.NamespacedName]time.Time
	// reported are the problems that have been recorded as events, by Service.
	reported map[types.NamespacedName][]string

	lookups       sync.WaitGroup
	lookupResults chan lookupResult
	externalNames []string // names that were looked up last
	lookupAt      time.Time
}

// Run syncs until ctx is done.
func (p *Proxy) Run(ctx context.Context) error {
	defer p.containerStops.close()
	l := &loop{Proxy: p, reported: map[types.NamespacedName][]string{}, lookupResults: make(chan lookupResult, 1)}
	defer l.lookups.Wait()
	l.nameserver = newNameserver(p)
	defer l.shutdown(context.WithoutCancel(ctx)) //nolint:forbidigo // it runs after ctx has ended, and Apply has its own limit
	meta, err := p.Store.Meta(mayHaveRulesKey)
	l.mayHaveRules = err != nil || len(meta) > 0
	l.loadUplinks()
	syncCtx, cancel := context.WithTimeout(ctx, initialSyncTimeout)
	p.Pods.WaitForSync(syncCtx)
	cancel()
	changes := make(chan struct{}, 1)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	if p.Rules != nil {
		watcher.Go(func() { p.Rules.Watch(ctx, func() { host.Notify(changes) }) })
	}
	var repair, batch <-chan time.Time
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-p.wake:
		case <-timer.C:
		case <-changes:
			if repair == nil {
				repair = time.After(repairDelay)
			}
			continue
		case <-p.wakeLater:
			if batch == nil {
				batch = time.After(batchDelay)
			}
			continue
		case <-batch:
			batch = nil
		case <-repair:
			repair = nil
		case a := <-l.lookupResults:
			l.applyLookups(a)
		}
		timer.Stop()
		if next := l.sync(ctx); next > 0 {
			timer.Reset(next)
		}
	}
}

// shutdown stops the DNS server and updates the fallback, or removes its rules if no pod is left.
func (l *loop) shutdown(ctx context.Context) {
	if route, changed := l.nameserver.shutdown(); changed && l.states != nil {
		l.Rules.SetDNS(route)
		if l.Pods.Len() == 0 {
			l.Rules.SetAccess(l.access(nil))
		}
		if err := l.Rules.Apply(ctx, l.states); err != nil {
			klog.ErrorS(err, "Cannot update the DNS rules before shutting down")
		}
	}
}

// sync updates the rules, DNS and hosts files. It returns the delay until the next sync, or 0 if none is needed.
func (l *loop) sync(ctx context.Context) time.Duration {
	waiting, recheckStops := l.containerStops.takeWaiters()
	release := sync.OnceFunc(func() {
		for _, c := range waiting {
			close(c)
		}
	})
	defer release()
	podIPs, unblockPods := l.nameserver.takePodIPs()
	defer unblockPods()
	hasServices := len(*l.services.Load()) > 0
	l.followUplinks()
	needed := hasServices || l.needsRules(podIPs)
	if !needed && !l.mayHaveRules {
		return 0
	}
	if needed && !l.mayHaveRules {
		l.setMayHaveRules(true)
	}
	if time.Since(l.lastHostCheck) >= checkPeriod {
		l.checkHost()
	}
	states := l.States()
	expires := l.markWaiting(states, time.Now())
	l.states = states
	l.nameserver.prepare(ctx, podIPs, states)
	err := l.apply(ctx, states)
	release()
	if ctx.Err() != nil {
		return 0
	}
	dnsState := l.nameserver.publish(states, err)
	l.setDNS(dnsState)
	l.updateHosts(states)
	l.recordProblems(slices.Concat(states, l.unservedStates()))
	if !needed && err == nil {
		l.setMayHaveRules(false)
		return 0
	}
	l.lookUp(ctx)
	if !hasServices && recheckStops.IsZero() && dnsState.address.IsValid() {
		return 0 // DNS alone needs no periodic check
	}
	return l.nextSync(cmp.Or(err, l.nameserver.listenErr, l.nameserver.dnsRulesErr) != nil, recheckStops, expires)
}

// needsRules reports whether the node needs rules even without Services.
func (l *loop) needsRules(podIPs []netip.Addr) bool {
	return l.nameserver.needed(podIPs) || len(podIPs) > 0 && l.restrictsAccess() || len(l.closedUplinks) > 0
}

// nextSync returns the time until the earliest check, retry, lookup or expiry.
func (l *loop) nextSync(failed bool, recheckStops time.Time, expires time.Duration) time.Duration {
	next := time.Until(l.lastHostCheck.Add(checkPeriod))
	if failed {
		next = min(next, retryPeriod)
	}
	if !recheckStops.IsZero() {
		next = min(next, time.Until(recheckStops))
	}
	if expires > 0 {
		next = min(next, expires)
	}
	if len(l.externalNames) > 0 {
		next = min(next, time.Until(l.lookupAt))
	}
	return max(next, time.Millisecond)
}

// markWaiting sets AwaitingEndpoints on the Services that recently lost their endpoints, and returns the time until the
// first such wait expires, or 0.
func (l *loop) markWaiting(states []services.State, now time.Time) (expires time.Duration) {
	before := l.emptySince
	l.emptySince = map[types.NamespacedName]time.Time{}
	for i := range states {
		s := &states[i]
		if s.MayAccept() {
			continue
		}
		key := pod.KeyOf(s.Service.Service)
		since, known := before[key]
		if !known {
			since = now
		}
		l.emptySince[key] = since
		if left := endpointWait - now.Sub(since); left > 0 {
			s.AwaitingEndpoints = true
			if expires == 0 || left < expires {
				expires = left
			}
		}
	}
	return expires
}

// setMayHaveRules persists whether there may be rules to clean up.
func (l *loop) setMayHaveRules(mayHaveRules bool) {
	var value []byte
	if mayHaveRules {
		value = []byte("true")
	}
	if err := l.Store.Async().PutMeta(mayHaveRulesKey, value); err != nil {
		klog.ErrorS(err, "Cannot store whether there are Services")
	}
	l.mayHaveRules = mayHaveRules
}

// updateSnapshot publishes a modified copy of the snapshot.
func (l *loop) updateSnapshot(f func(*snapshot)) {
	next := *l.snapshot.Load()
	f(&next)
	l.snapshot.Store(&next)
}

func (l *loop) setDNS(next dnsStatus) {
	before := l.snapshot.Load().dns
	l.updateSnapshot(func(f *snapshot) { f.dns = next })
	if next.address != before.address {
		l.dnsChanged.Notify()
	}
}

func (l *loop) checkHost() {
	l.lastHostCheck = time.Now()
	if l.Rules == nil {
		return
	}
	other, before := l.Rules.Check(), l.snapshot.Load().otherProxy
	l.updateSnapshot(func(f *snapshot) { f.otherProxy, f.listening = other, l.Rules.Listening() })
	switch {
	case other == before:
	case other.Exists():
		l.Events.Node(corev1.EventTypeNormal, "ServicesOff", other.Cause())
	default:
		l.Events.Node(corev1.EventTypeNormal, "ServicesOn", "The other Service proxy is gone; nodelet serves Services again")
	}
}

// apply updates the rules, and records an event when they start or stop failing.
func (l *loop) apply(ctx context.Context, states []services.State) error {
	if l.Rules == nil {
		return nil
	}
	l.containerStops.beginApply(states)
	err := l.nameserver.apply(ctx, states)
	l.containerStops.endApply(err)
	if ctx.Err() != nil {
		return err
	}
	problem := ""
	if err != nil {
		problem = err.Error()
	}
	if l.APIPort != 0 && l.containerStops.recordStandby(states) {
		l.Pods.Changed.Notify() // a container stop changes the EndpointSlices without a pod status update
	}
	if before := l.snapshot.Load().problem; problem != before {
		l.updateSnapshot(func(f *snapshot) { f.problem = problem })
		if problem != "" {
			l.Events.Node(corev1.EventTypeWarning, "ServicesUnavailable", problem+"; pods keep running but cannot reach ClusterIPs")
		} else {
			l.Events.Node(corev1.EventTypeNormal, "ServicesAvailable", "Services work again")
		}
	}
	return err
}

// updateHosts updates the hosts files whose Service names have changed. Pods in one namespace share those names.
func (l *loop) updateHosts(states []services.State) {
	names, lines := l.names(states), map[string]string{}
	next := map[types.UID]string{}
	for _, r := range l.Pods.Started() {
		if r.Status == nil || len(r.Status.PodIPs) == 0 {
			continue // the file is written when its containers start
		}
		ns, uid := r.Pod.Namespace, r.Pod.UID
		if _, known := lines[ns]; !known {
			lines[ns] = names.Hosts(ns)
		}
		next[uid] = lines[ns]
		if written, known := l.hosts[uid]; known && written == lines[ns] {
			continue
		}
		if err := l.UpdateHosts(r.Pod, lines[ns]); err != nil {
			klog.ErrorS(err, "Cannot update the hosts file of a pod", "pod", klog.KObj(r.Pod))
			delete(next, uid)
		}
	}
	l.hosts = next
}

// recordProblems records an event for each new problem of a Service, and publishes the outages.
func (l *loop) recordProblems(states []services.State) {
	next := map[types.NamespacedName][]string{}
	var outages []services.Service
	for i := range states {
		s := &states[i]
		key := pod.KeyOf(s.Service.Service)
		if len(s.Problems) > 0 {
			next[key] = s.Problems
		}
		if len(s.Outages) > 0 && s.HasDestination() { // a stopped application does not need its Service
			outages = append(outages, s.Service)
		}
		for _, text := range s.Problems {
			if !slices.Contains(l.reported[key], text) {
				l.Events.Add(corev1.ObjectReference{APIVersion: "v1", Kind: "Service", Namespace: key.Namespace, Name: key.Name},
					corev1.EventTypeWarning, "ServiceProblem", text)
			}
		}
	}
	l.reported = next
	l.updateSnapshot(func(f *snapshot) { f.outages = outages })
}

// lookupResult is the result of resolving all ExternalNames.
type lookupResult struct {
	found  map[string][]netip.Addr
	failed bool
}

// lookUp resolves the ExternalNames in the background, if they have changed or are due.
func (l *loop) lookUp(ctx context.Context) {
	names := services.ExternalNames(*l.services.Load(), l.ClusterDomain)
	if len(names) == 0 || slices.Equal(names, l.externalNames) && time.Now().Before(l.lookupAt) {
		l.externalNames = names
		return
	}
	l.externalNames, l.lookupAt = names, time.Now().Add(lookupPeriod)
	l.lookups.Go(func() {
		a := lookupResult{found: map[string][]netip.Addr{}}
		for _, name := range names {
			lookupCtx, cancel := context.WithTimeout(ctx, lookupTimeout)
			ips, err := net.DefaultResolver.LookupNetIP(lookupCtx, "ip4", name)
			cancel()
			if err != nil {
				klog.V(1).InfoS("Cannot look up the external name of a Service", "name", name, "err", err)
				a.failed = true
				continue
			}
			for i := range ips {
				ips[i] = ips[i].Unmap()
			}
			slices.SortFunc(ips, netip.Addr.Compare) // resolvers change the order each time
			a.found[name] = ips
		}
		select {
		case l.lookupResults <- a:
		case <-ctx.Done():
		}
	})
}

// applyLookups publishes the resolved addresses. A name that failed keeps its previous ones.
func (l *loop) applyLookups(a lookupResult) {
	l.updateSnapshot(func(f *snapshot) {
		resolved := map[string][]netip.Addr{}
		for _, name := range l.externalNames {
			if had, known := f.resolved[name]; known {
				resolved[name] = had
			}
		}
		maps.Copy(resolved, a.found)
		f.resolved = resolved
	})
	if a.failed {
		l.lookupAt = time.Now().Add(lookupRetry)
	}
}
