package proxy

import (
	"cmp"
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/pod"
)

const (
	// firstLook is how long the pods of the agent before this one may take to be looked at: until
	// then the rules stay as they are.
	firstLook = 10 * time.Second
	// checkPeriod is how often the machine is checked for other proxies and listening programs.
	checkPeriod = time.Minute
	// repairDelay limits the rate of repairs when another program keeps changing the table.
	repairDelay = 250 * time.Millisecond
	// batchDelay coalesces pod changes that affect no rule, because a round visits all pods.
	batchDelay = 3 * time.Second
	// retryPeriod is how soon rules are tried again that were refused.
	retryPeriod = 10 * time.Second
	// lookupPeriod is how often external names are looked up, and lookupRetry how soon one that failed.
	lookupPeriod  = 5 * time.Minute
	lookupRetry   = 30 * time.Second
	lookupTimeout = 5 * time.Second
	// waitTime is how long new connections to a Service without a ready pod wait for one: as long as
	// most updates, and the start of all pods after a boot, take. Later they are refused.
	waitTime = 30 * time.Second
)

// Rules lead the traffic of Services to pods.
type Rules interface {
	// Apply makes the rules those of the Services, and removes them when there is nothing to lead.
	Apply(ctx context.Context, states []services.State) error
	// SetDNS sets the route that the next Apply includes.
	SetDNS(r DNSRoute)
	// SetAccess sets the restrictions that the next Apply includes.
	SetAccess(a Access)
	// Check returns who else serves Services on this machine, "" for nobody. Rules that somebody has
	// removed are made anew by the next Apply.
	Check() (other string)
	// Watch calls changed whenever the rules may have been modified, until ctx ends. The next Apply
	// repairs them.
	Watch(ctx context.Context, changed func())
	// Listening returns the ports on which programs of this machine listen.
	Listening() map[services.LocalPort]bool
}

// loop is what Run knows. It belongs to its goroutine.
type loop struct {
	*Proxy
	// active says that there may be rules, and names in hosts files.
	active     bool
	checked    time.Time
	nameserver *nameserver
	// states are those of the last round, and nil before the first.
	states []services.State
	// hosts are the addresses and names that the hosts files of pods have.
	hosts map[types.UID]hostsLines
	// empty is since when Services have no pod that could get their traffic.
	empty map[types.NamespacedName]time.Time
	// told are the problems that events tell of, by Service.
	told map[types.NamespacedName][]string

	lookups  sync.WaitGroup
	answers  chan answer
	external []string // names that were looked up last
	lookupAt time.Time
}

// Run works until ctx ends. Without Services and DNS it only waits.
func (p *Proxy) Run(ctx context.Context) error {
	defer p.stops.close()
	l := &loop{Proxy: p, told: map[types.NamespacedName][]string{}, answers: make(chan answer, 1)}
	defer l.lookups.Wait()
	l.nameserver = newNameserver(p)
	defer l.leave(context.WithoutCancel(ctx)) //nolint:forbidigo // it runs after ctx has ended, and Apply has its own limit
	meta, err := p.Store.Meta(metaActive)
	l.active = err != nil || len(meta) > 0
	look, cancel := context.WithTimeout(ctx, firstLook)
	p.Pods.WaitForSync(look)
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
		case a := <-l.answers:
			l.take(a)
		}
		timer.Stop()
		if next := l.round(ctx); next > 0 {
			timer.Reset(next)
		}
	}
}

// leave stops the DNS server and updates the fallback, or removes its rules if no pod is left.
func (l *loop) leave(ctx context.Context) {
	if route, changed := l.nameserver.leave(); changed && l.states != nil {
		l.Rules.SetDNS(route)
		if l.Pods.Len() == 0 {
			l.Rules.SetAccess(l.access(nil))
		}
		if err := l.Rules.Apply(ctx, l.states); err != nil {
			klog.ErrorS(err, "Cannot update the rules of DNS before shutting down")
		}
	}
}

// round brings everything up to date, and returns when to look again at the latest, 0 for never.
func (l *loop) round(ctx context.Context) time.Duration {
	waiting, more := l.stops.requests()
	release := sync.OnceFunc(func() {
		for _, c := range waiting {
			close(c)
		}
	})
	defer release()
	clients, releaseClients := l.nameserver.demand()
	defer releaseClients()
	hasServices := len(*l.services.Load()) > 0
	wanted := hasServices || l.nameserver.wanted(clients) || len(clients) > 0 && l.closesPods()
	if !wanted && !l.active {
		return 0
	}
	if wanted && !l.active {
		l.setActive(true)
	}
	if time.Since(l.checked) >= checkPeriod {
		l.check()
	}
	states := l.States()
	expires := l.markWaiting(states, time.Now())
	l.states = states
	l.nameserver.prepare(ctx, clients, states)
	err := l.apply(ctx, states)
	release()
	if ctx.Err() != nil {
		return 0
	}
	served := l.nameserver.publish(states, err)
	l.setDNS(served)
	l.updateHosts(states)
	l.tell(states)
	if !wanted && err == nil {
		l.setActive(false)
		return 0
	}
	l.lookUp(ctx)
	if !hasServices && !more && served.address.IsValid() {
		return 0 // DNS alone needs no periodic check
	}
	return l.nextRound(cmp.Or(err, l.nameserver.failure, l.nameserver.refusal) != nil, more, expires)
}

// nextRound returns the time until the earliest check, retry, lookup or expiry.
func (l *loop) nextRound(failed, stopping bool, expires time.Duration) time.Duration {
	next := time.Until(l.checked.Add(checkPeriod))
	if failed {
		next = min(next, retryPeriod)
	}
	if stopping {
		next = min(next, settleTime)
	}
	if expires > 0 {
		next = min(next, expires)
	}
	if len(l.external) > 0 {
		next = min(next, time.Until(l.lookupAt))
	}
	return max(next, time.Millisecond)
}

// markWaiting finds the Services that wait for a pod, and returns after how long the first of them
// counts as down, 0 for none.
func (l *loop) markWaiting(states []services.State, now time.Time) (expires time.Duration) {
	before := l.empty
	l.empty = map[types.NamespacedName]time.Time{}
	for i := range states {
		s := &states[i]
		if len(s.Endpoints)+len(s.Backends) > 0 {
			continue
		}
		key := pod.KeyOf(s.Service.Service)
		since, known := before[key]
		if !known {
			since = now
		}
		l.empty[key] = since
		if left := waitTime - now.Sub(since); left > 0 {
			s.Waiting = true
			if expires == 0 || left < expires {
				expires = left
			}
		}
	}
	return expires
}

// setActive notes on disk that there is something to clean up when the last Service has gone.
func (l *loop) setActive(active bool) {
	var value []byte
	if active {
		value = []byte("true")
	}
	if err := l.Store.Soon().PutMeta(metaActive, value); err != nil {
		klog.ErrorS(err, "Cannot store whether there are Services")
	}
	l.active = active
}

// change puts other facts in force.
func (l *loop) change(f func(*facts)) {
	next := *l.facts.Load()
	f(&next)
	l.facts.Store(&next)
}

func (l *loop) setDNS(next dnsFacts) {
	before := l.facts.Load().dns
	l.change(func(f *facts) { f.dns = next })
	if next.address != before.address {
		l.dnsChanged.Notify()
	}
}

func (l *loop) check() {
	l.checked = time.Now()
	if l.Rules == nil {
		return
	}
	other, before := l.Rules.Check(), l.facts.Load().other
	l.change(func(f *facts) { f.other, f.listening = other, l.Rules.Listening() })
	switch {
	case other == before:
	case other != "":
		l.Events.Node(corev1.EventTypeNormal, "ServicesOff",
			other+" serves the Services of this machine, and nodelet leaves them to it; if it is gone, remove its rules")
	default:
		l.Events.Node(corev1.EventTypeNormal, "ServicesOn", "Nobody else serves the Services of this machine any more; nodelet does")
	}
}

// apply brings the rules up to date. What fails is told once, and tried again with the next check.
func (l *loop) apply(ctx context.Context, states []services.State) error {
	if l.Rules == nil {
		return nil
	}
	err := l.nameserver.apply(ctx, states)
	if ctx.Err() != nil {
		return err
	}
	problem := ""
	if err != nil {
		problem = err.Error()
	} else {
		l.stops.applied(states)
	}
	if before := l.facts.Load().problem; problem != before {
		l.change(func(f *facts) { f.problem = problem })
		if problem != "" {
			l.Events.Node(corev1.EventTypeWarning, "ServicesUnavailable", problem+"; pods run, and do not reach Services by their addresses")
		} else {
			l.Events.Node(corev1.EventTypeNormal, "ServicesAvailable", "Services work again")
		}
	}
	return err
}

// hostsLines is what changes in the hosts file of a pod. Pods of a namespace share the text of the names.
type hostsLines struct{ addresses, names string }

// updateHosts brings the hosts files up to date of pods that have other names now, or other addresses.
func (l *loop) updateHosts(states []services.State) {
	names, lines := l.names(states), map[string]string{}
	next := map[types.UID]hostsLines{}
	for _, r := range l.Pods.Started() {
		if r.Status == nil || len(r.Status.PodIPs) == 0 {
			continue // its file is written with its containers
		}
		ns, uid := r.Pod.Namespace, r.Pod.UID
		if _, known := lines[ns]; !known {
			lines[ns] = names.Hosts(ns)
		}
		ips := podIPs(r.Status)
		next[uid] = hostsLines{strings.Join(ips, " "), lines[ns]}
		if next[uid] == l.hosts[uid] {
			continue
		}
		if err := l.UpdateHosts(r.Pod, ips, lines[ns]); err != nil {
			klog.ErrorS(err, "Cannot update the hosts file of a pod", "pod", klog.KObj(r.Pod))
			delete(next, uid)
		}
	}
	l.hosts = next
}

// tell records an event for each problem of a Service that is new.
func (l *loop) tell(states []services.State) {
	next := map[types.NamespacedName][]string{}
	for i := range states {
		s := &states[i]
		key := pod.KeyOf(s.Service.Service)
		if len(s.Problems) > 0 {
			next[key] = s.Problems
		}
		for _, text := range s.Problems {
			if !slices.Contains(l.told[key], text) {
				l.Events.Add(corev1.ObjectReference{APIVersion: "v1", Kind: "Service", Namespace: key.Namespace, Name: key.Name},
					corev1.EventTypeWarning, "ServiceProblem", text)
			}
		}
	}
	l.told = next
}

// answer is what became of a round of lookups.
type answer struct {
	found  map[string][]netip.Addr
	failed bool
}

// lookUp looks up external names in the background when it is time.
func (l *loop) lookUp(ctx context.Context) {
	names := services.ExternalNames(*l.services.Load(), l.ClusterDomain)
	if len(names) == 0 || slices.Equal(names, l.external) && time.Now().Before(l.lookupAt) {
		l.external = names
		return
	}
	l.external, l.lookupAt = names, time.Now().Add(lookupPeriod)
	l.lookups.Go(func() {
		a := answer{found: map[string][]netip.Addr{}}
		for _, name := range names {
			bound, cancel := context.WithTimeout(ctx, lookupTimeout)
			ips, err := net.DefaultResolver.LookupNetIP(bound, "ip4", name)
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
		case l.answers <- a:
		case <-ctx.Done():
		}
	})
}

// take takes the addresses of external names. One that cannot be looked up now keeps what it had.
func (l *loop) take(a answer) {
	l.change(func(f *facts) {
		resolved := map[string][]netip.Addr{}
		for _, name := range l.external {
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
