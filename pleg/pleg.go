package pleg

import (
	"context"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/host/sched"
	"nodelet.dev/nodelet/internal/pod"
)

// heartbeatPeriod bounds how long Run sleeps, so that a watchdog can distinguish an idle loop from a stuck loop.
const heartbeatPeriod = 10 * time.Second

// Runtime is the part of the container runtime that the PLEG uses. *runtime.Client implements it.
type Runtime interface {
	// ListPods returns the sandbox and container states of all pods.
	ListPods(ctx context.Context) (map[types.UID]PodStatus, error)
	// Inspect returns the full status of one pod.
	Inspect(ctx context.Context, uid types.UID) (PodStatus, error)
	// WatchEvents calls handle for each event until the stream breaks or ctx is done. handle never blocks.
	WatchEvents(ctx context.Context, handle func(ContainerEvent)) error
}

// PLEG detects changes to the pods of a container runtime. Its methods are safe for concurrent use.
type PLEG struct {
	runtime Runtime
	options Options
	clock   Scheduler
	calls   *sched.Group // runtime calls in flight
	queue   queue
	changes *Changes
	health  health

	// Only Run's goroutine uses the fields below.
	statuses       Listing // last known status of each pod
	inspections    map[types.UID]*inspection
	scheduled      inspectionHeap       // the inspections that are not in flight
	inspecting     int                  // number of inspections in flight
	unmatchedExits pendingExits         // exits whose pod the next relist must identify
	expectedExits  map[string]time.Time // when ExpectExit was called, by container or sandbox ID
	relist         relistState
	stream         streamState
}

// NewEvented returns a PLEG for a runtime. Call [PLEG.Run] to start it.
func NewEvented(rt Runtime, o Options) *PLEG {
	o = o.withDefaults()
	return &PLEG{
		runtime:        rt,
		options:        o,
		clock:          o.Scheduler,
		calls:          sched.NewGroup(o.Scheduler),
		queue:          queue{ready: o.Scheduler.NewSignal()},
		changes:        newChanges(),
		health:         health{inFlight: map[types.UID]time.Time{}},
		statuses:       Listing{},
		inspections:    map[types.UID]*inspection{},
		unmatchedExits: pendingExits{},
		expectedExits:  map[string]time.Time{},
	}
}

// Changes returns the set of changed pods.
func (p *PLEG) Changes() *Changes { return p.changes }

// Relist requests a relist. Requests are coalesced and rate limited.
func (p *PLEG) Relist() { p.queue.requestRelist() }

// Seed sets the statuses that the consumer already has, so that those pods are inspected and reported only once they
// change. It ignores a status whose TakenAt is zero, and must be called before Run.
func (p *PLEG) Seed(pods Listing) {
	for uid, status := range pods {
		if !status.TakenAt.IsZero() {
			p.statuses[uid] = status
		}
	}
}

// Inspected gives the PLEG a status that the consumer has read from the runtime. The PLEG may then skip the inspection for
// events that the consumer's actions caused, and does not report those changes. Inspected never blocks.
func (p *PLEG) Inspected(uid types.UID, status PodStatus) {
	p.queue.addCompletion(func() { p.handleFetchedStatus(uid, status) })
}

// ExpectExit tells the PLEG that the consumer is about to stop a container or sandbox, and will then inspect the pod. The PLEG delays
// its own inspection for that exit by a second, so that [PLEG.Inspected] can replace it. ExpectExit never blocks.
func (p *PLEG) ExpectExit(id string) {
	p.queue.addCompletion(func() { p.expectedExits[id] = p.clock.Now() })
}

// Run watches the runtime until ctx is done, then waits for the calls in flight.
func (p *PLEG) Run(ctx context.Context) {
	p.scheduleRelist(0)
	for ctx.Err() == nil {
		work := p.queue.drain()
		for _, event := range work.events {
			p.handleEvent(event)
		}
		for _, complete := range work.completions {
			complete()
		}
		if work.relist {
			p.scheduleRelist(0)
		}

		now := p.clock.Now()
		p.health.recordHeartbeat(now)
		next := now.Add(heartbeatPeriod)
		next = pod.EarliestTime(next, p.maintainStream(ctx, now))
		next = pod.EarliestTime(next, p.startRelist(ctx, now))
		next = pod.EarliestTime(next, p.startInspections(ctx, now))
		p.queue.ready.Wait(ctx, next.Sub(now))
	}
	p.calls.Wait()
}
