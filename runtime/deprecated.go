package runtime

import (
	"cmp"
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/runtime/convert"
)

// Network updates the network settings of a node.
//
// Deprecated: Use the methods of [Client].
type Network struct{ client *Client }

// NewNetwork returns the Network of a client.
//
// Deprecated: Use the methods of [Client].
func NewNetwork(c *Client) Network { return Network{c} }

// SetPodCIDRs calls [Client.SetPodCIDRs].
func (n Network) SetPodCIDRs(ctx context.Context, cidrs []string) error {
	return n.client.SetPodCIDRs(ctx, cidrs)
}

// SetHostIPs calls [Client.SetHostIPs].
func (n Network) SetHostIPs(ips []string) { n.client.SetHostIPs(ips) }

// SandboxWarnings returns the warnings for a pod's sandbox.
//
// Deprecated: Use [Client.CheckSandbox].
func (c *Client) SandboxWarnings(p *corev1.Pod) []convert.Warning {
	return c.CheckSandbox(SandboxRequest{Pod: p})
}

// Warnings returns the warnings for the sandbox.
//
// Deprecated: Use [Client.CheckSandbox].
func (r SandboxRequest) Warnings(c *Client) []convert.Warning { return c.CheckSandbox(r) }

// PullAhead pulls an image before a pod needs it.
//
// Deprecated: Use [Client.PrePullImage].
func (c *Client) PullAhead(ctx context.Context, image string, auths []Auth, refresh bool) (Image, error) {
	return c.PrePullImage(ctx, image, auths, refresh)
}

// EndLeftShims kills leaked shims.
//
// Deprecated: Use [Client.KillOrphanedShims].
func (c *Client) EndLeftShims() { c.KillOrphanedShims() }

// withDeprecated fills unset options from their deprecated equivalents.
func (o Options) withDeprecated() Options {
	n := &o.Node
	n.Name = cmp.Or(n.Name, o.NodeName)
	n.PodLogsDir = cmp.Or(n.PodLogsDir, o.PodLogsDir)
	n.ClusterDomain = cmp.Or(n.ClusterDomain, o.ClusterDomain)
	n.MemoryCapacityBytes = cmp.Or(n.MemoryCapacityBytes, o.MemoryCapacityBytes)
	n.MinOOMScoreAdj = cmp.Or(n.MinOOMScoreAdj, o.MinOOMScoreAdj)
	n.CPU = cmp.Or(n.CPU, o.CPU)
	n.Memory = cmp.Or(n.Memory, o.Memory)
	n.SeccompDir = cmp.Or(n.SeccompDir, o.SeccompDir)
	n.SeccompDefault = cmp.Or(n.SeccompDefault, o.SeccompDefault)
	if n.HostIPs == nil {
		n.HostIPs = o.HostIPs
	}
	if n.ClusterDNS == nil {
		n.ClusterDNS = o.ClusterDNS
	}
	if n.Allocatable == nil {
		n.Allocatable = o.Allocatable
	}
	if n.HugepageSizes == nil {
		n.HugepageSizes = o.HugepageSizes
	}
	if o.WaitForImport == nil {
		o.WaitForImport = o.Arriving
	}
	if o.PullStarted == nil {
		o.PullStarted = o.Flying
	}
	return o
}

// Values of Hint.What. HintOverflow means that hints were dropped.
//
// Deprecated: Use [ContainerEvent].
const (
	HintCreated  = eventCreated
	HintStarted  = eventStarted
	HintStopped  = eventStopped
	HintDeleted  = eventDeleted
	HintOOM      = eventOOM
	HintOverflow = "overflow"
)

// Hint is a container or sandbox event from [Client.Events]. The field What is the event's type.
//
// Deprecated: Use [ContainerEvent].
type Hint struct {
	UID  types.UID
	ID   string
	What string
}

const (
	maxQueuedEvents  = 1024
	maxDelayedEvents = 32
	maxEventDelay    = 2 * time.Second
)

// Events is WatchEvents for a channel. It buffers events, and delays the events of containerd 1.6 until CRI shows their effect.
//
// Deprecated: Use [Client.WatchEvents] with package pleg.
func (c *Client) Events(ctx context.Context, out chan<- Hint) error {
	ctx, cancel := context.WithCancel(ctx)
	queue := newEventQueue()
	var forwarder sync.WaitGroup
	forwarder.Go(func() { queue.forward(ctx, out) })
	defer forwarder.Wait()
	defer cancel()
	var delayed errgroup.Group
	delayed.SetLimit(maxDelayedEvents)
	err := c.watch(ctx, func(e streamEvent) {
		event := Hint{UID: e.uid, ID: e.id, What: e.kind}
		delay := func() error { c.pushWhenVisible(ctx, event, queue); return nil }
		if c.eventSource.Load() != EventsContainerd || !delayed.TryGo(delay) {
			queue.push(event)
		}
	})
	_ = delayed.Wait() // always nil
	return err
}

func (c *Client) pushWhenVisible(ctx context.Context, event Hint, queue *eventQueue) {
	ctx, cancel := context.WithTimeout(ctx, maxEventDelay)
	defer cancel()
	for start := time.Now(); ctx.Err() == nil; {
		view := c.fetchCRIState(ctx, event.ID)
		if view.exists {
			var owned bool
			if event.UID, owned = c.owner.owns(view.item); !owned {
				return
			}
			c.cache.setOwner(event.ID, event.UID)
		}
		if view.reflects(event.What) {
			break
		}
		select {
		case <-time.After(max(time.Since(start)/5, 2*time.Millisecond)):
		case <-ctx.Done():
		}
	}
	queue.push(event)
}

// criState is the CRI state of a container or sandbox.
type criState struct {
	known   bool // false if the call failed
	exists  bool
	running bool
	exited  bool
	item    labelled
}

// reflects reports whether the CRI state already shows the effect of an event.
func (s criState) reflects(what string) bool {
	switch what {
	case HintStarted:
		return s.running || s.exited
	case HintStopped:
		return s.exited || s.known && !s.exists
	case HintDeleted:
		return s.known && !s.exists
	}
	return true
}

func (c *Client) fetchCRIState(ctx context.Context, id string) criState {
	container, err := c.cache.fetchContainer(ctx, id)
	if err == nil {
		s := criState{known: true, exists: true}
		s.running = container.GetState() == runtimeapi.ContainerState_CONTAINER_RUNNING
		s.exited = container.GetState() == runtimeapi.ContainerState_CONTAINER_EXITED
		s.item = container
		return s
	}
	if !isNotFound(err) {
		return criState{}
	}
	sandbox, err := c.cache.fetchSandbox(ctx, id)
	if err != nil {
		return criState{known: isNotFound(err)}
	}
	s := criState{known: true, exists: true}
	s.running = sandbox.GetState() == runtimeapi.PodSandboxState_SANDBOX_READY
	s.exited = !s.running
	s.item = sandbox
	return s
}

// eventQueue keeps a slow reader from blocking the stream. When full, it drops the oldest hint.
type eventQueue struct {
	mu     sync.Mutex
	events []Hint
	lost   bool
	wake   chan struct{}
}

func newEventQueue() *eventQueue { return &eventQueue{wake: make(chan struct{}, 1)} }

func (q *eventQueue) push(h Hint) {
	q.mu.Lock()
	if len(q.events) == maxQueuedEvents {
		q.events = q.events[1:]
		q.lost = true
	}
	q.events = append(q.events, h)
	q.mu.Unlock()
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// take empties the queue. If hints were dropped, the result begins with HintOverflow.
func (q *eventQueue) take() []Hint {
	q.mu.Lock()
	defer q.mu.Unlock()
	events := q.events
	if q.lost {
		events = append([]Hint{{What: HintOverflow}}, events...)
	}
	q.events, q.lost = nil, false
	return events
}

func (q *eventQueue) forward(ctx context.Context, out chan<- Hint) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-q.wake:
		}
		for _, h := range q.take() {
			select {
			case <-ctx.Done():
				return
			case out <- h:
			}
		}
	}
}
