package agent

import (
	"context"
	"slices"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/agent/introspection"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/node/housekeeping"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/podsync/cache"
	"nodelet.dev/nodelet/internal/source/checkpoint"
	"nodelet.dev/nodelet/podworkers"
)

// resyncPeriod is how often all workers compute again. Nothing depends on it: it is what catches a
// lost wake-up.
const resyncPeriod = 90 * time.Second

// syncLoop selects over everything that can change the node, and has the pod manager decide. It
// is the only goroutine that knows the pod manager and the workers.
type syncLoop struct {
	*executor
	housekeeper *housekeeping.Housekeeper
	health      *introspection.Health
	objects     *checkpoint.Store
	// config returns what the node has for pods now.
	config func() podmanager.Config
	// sources are the names of all of them.
	sources []string

	sets       chan objects.Set
	reports    *reports
	requests   chan request
	configured chan struct{} // one token: another configuration is in force
	power      shutdownHandler
}

// run works until ctx ends. Each round serves every channel that has something, once, so a flood
// on one cannot hold up another.
func (l *syncLoop) run(ctx context.Context) error {
	resync := time.NewTicker(resyncPeriod)
	defer resync.Stop()
	sweep := time.NewTicker(housekeeping.Period)
	defer sweep.Stop()
	wake := time.NewTimer(0)
	defer wake.Stop()
	inventory := make(chan map[types.UID]pod.Observation, 1)
	var listing sync.WaitGroup
	defer listing.Wait()
	listing.Go(func() {
		if pods := l.runtime.Inventory(ctx); pods != nil {
			inventory <- pods
		}
	})
	for {
		wake.Reset(l.manager.WakeAt().Until(l.runtime.Now()))
		select {
		case <-ctx.Done():
			return nil
		case set := <-l.sets:
			l.handleConfig(set)
		case <-l.runtime.PLEG.Changes().Wait():
			l.handleChanges()
		case <-l.reports.wake:
			l.handleReports()
		case pods := <-inventory:
			l.handleInventory(pods)
		case r := <-l.requests:
			r.done <- r.do()
		case s := <-l.power.Changes():
			l.handle(l.power.Changed(s, l.manager.Suspended(podmanager.ReasonShutdown)))
		case <-wake.C:
			l.handle(podmanager.Tick{DiskErr: l.store.Check()})
		case <-l.runtime.Images.PulledAhead():
			l.handle(podmanager.ImagesPulled{States: l.runtime.Images.States()})
		case <-l.configured:
			l.handle(podmanager.Configured{Config: l.config()})
		case <-resync.C:
			l.workers.Poke()
		case <-sweep.C:
			l.housekeeper.Round(ctx, l.manager)
			l.objects.DropUnused(l.manager.WorkloadReferences)
			if len(l.runtime.Volumes.Claims.Unresolved()) > 0 { // a restored backup, free disk space or a new node label may help
				l.rebindClaims()
			}
		}
		l.health.Beat()
		l.serveWaiting()
	}
}

// serveWaiting serves the channels that were ready beside the one that the
// select chose.
func (l *syncLoop) serveWaiting() {
	select {
	case set := <-l.sets:
		l.handleConfig(set)
	default:
	}
	select {
	case <-l.reports.wake:
		l.handleReports()
	default:
	}
	select {
	case <-l.runtime.PLEG.Changes().Wait():
		l.handleChanges()
	default:
	}
}

func (l *syncLoop) handleConfig(set objects.Set) {
	klog.V(2).InfoS("SyncLoop SET", "source", set.Source, "pods", len(set.Pods), "problems", len(set.Problems))
	others := slices.DeleteFunc(slices.Clone(l.pods.Sources().Missing), func(name string) bool { return name == set.Source })
	set, changed := l.objects.Keep(set, len(others) == 0, l.manager.WorkloadReferences())
	if set.Source != pod.ClusterSource {
		changed = append(changed, l.bindClaims()...)
	}
	l.runtime.Services.SetEndpoints(l.runtime.Objects.Endpoints())
	l.runtime.Services.Set(l.objects.Services())
	l.handle(podmanager.Delivered{Set: set, Changed: changed, PriorityClasses: l.objects.PriorityClasses(), Whitelist: l.objects.Whitelist()})
	l.publishSources()
}

func (l *syncLoop) handleChanges() {
	for _, c := range l.runtime.PLEG.Changes().Take() {
		klog.V(3).InfoS("SyncLoop PLEG", "podUID", c.UID)
		l.handle(podmanager.Observed{UID: c.UID, Observed: c.Observed})
	}
	// A pod that its worker saw come, and that went before the PLEG looked, is in
	// no change: its worker learns from the listing that nothing is left. The others
	// hold what they know against it.
	listed := l.runtime.PLEG.Changes().TakeListed()
	if listed == nil {
		return
	}
	l.workers.Each(func(uid types.UID, box *podworkers.Mailbox) {
		o, there := listed.Pods[uid]
		switch {
		case !there:
			box.PutObservation(pod.Observation{TakenAt: listed.TakenAt})
		case !o.TakenAt.IsZero():
			box.PutListed(o)
		}
	})
	// One that came when the worker of its pod was about to end was told to nobody.
	for uid, o := range listed.Pods {
		if !o.TakenAt.IsZero() && !l.manager.Knows(uid) {
			l.handle(podmanager.Observed{UID: uid, Observed: o})
		}
	}
}

func (l *syncLoop) handleReports() {
	for _, e := range l.reports.take() {
		l.handle(e)
	}
}

func (l *syncLoop) handleInventory(pods map[types.UID]pod.Observation) {
	l.runtime.Users.Inventory(pods, l.manager.Knows)
	l.handle(podmanager.Listed{Pods: pods})
	l.publishSources()
}

// publishSources shows the state of the sources to others.
func (l *syncLoop) publishSources() {
	sets, listed := l.manager.Delivered()
	v := &cache.Sources{Delivered: map[string]int{}, Refused: map[string][]string{}, Listed: listed}
	for _, set := range sets {
		v.Delivered[set.Source] = len(set.Pods)
		v.Pods = append(v.Pods, set.Pods...)
		for _, p := range set.Problems {
			if p.Reason == checkpoint.ReasonImmutable {
				v.Refused[set.Source] = append(v.Refused[set.Source], p.Message)
			}
		}
	}
	for _, name := range l.sources {
		if _, delivered := v.Delivered[name]; !delivered {
			v.Missing = append(v.Missing, name)
		}
	}
	l.pods.PutSources(v)
}

// request is what somebody outside of syncLoop wants to have done in it.
type request struct {
	do   func() error
	done chan error
}

// in has syncLoop do something and returns what came of it.
func (l *syncLoop) in(ctx context.Context, do func() error) error {
	r := request{do: do, done: make(chan error, 1)}
	select {
	case l.requests <- r:
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case err := <-r.done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// retry has pods try at once what they wait for.
func (l *syncLoop) retry(ctx context.Context, pods []types.UID) {
	_ = l.in(ctx, func() error { // an error says that the agent leaves
		for _, uid := range pods {
			if box := l.workers.Get(uid); box != nil {
				box.Retry()
			}
		}
		return nil
	})
}

// Do implements evictor.Loop. An event that comes with an error is not handled.
func (l *syncLoop) Do(ctx context.Context, f func(*podmanager.Manager) (podmanager.Event, error)) error {
	return l.in(ctx, func() error {
		e, err := f(l.manager)
		if err != nil {
			return err
		}
		l.handle(e)
		return nil
	})
}
