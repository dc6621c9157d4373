package registration

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/wait"

	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/node/volumes/csi"
	"nodelet.dev/nodelet/internal/telemetry/events"
)

const (
	// computeEvery is how often the node is looked at. It is written only when something changed.
	computeEvery = 10 * time.Second
	// startupPeriod is for how long a node that has not been ready yet is looked at more often: pods wait for it.
	startupPeriod = 2 * time.Minute
	// reportJitter spreads the reports of nodes that started together, as a share of Options.ReportEvery.
	reportJitter = 0.1
	// callTimeout limits one request, and the look at the node before it.
	callTimeout = 10 * time.Second
)

// Options say which Node is kept, and where.
type Options struct {
	Client *kubeclient.Client
	Events *events.Log
	Name   string // of the Node
	// Taints are given to the Node when it is created. Later the API server lets no node change its own.
	Taints []corev1.Taint
	// ProviderID is set where the Node has none; it may be empty.
	ProviderID string
	// AwaitNode leaves the creation of the Node to an administrator.
	AwaitNode bool
	// ExternalCloud leaves the Node's initialization and addresses to a cloud controller manager. NodeIPs are the
	// configured addresses, if any, which are passed to it.
	ExternalCloud bool
	NodeIPs       []string
	// LeaseSeconds is for how long the cluster believes in the node without a sign of life. The Lease is renewed
	// four times in it. It is positive.
	LeaseSeconds int32
	// ReportEvery is when the status is written although nothing changed.
	ReportEvery time.Duration
	// Describe returns what the node is now. It may take some seconds, and has to return when ctx ends.
	Describe func(ctx context.Context) Description
	// Observe receives the Node after each update. It must return when ctx is done.
	Observe func(ctx context.Context, node *corev1.Node)
	// Changed triggers an update before the next periodic one.
	Changed <-chan struct{}
	// Flush is like Changed, and sends the result of that update to the received channel, which must be buffered.
	Flush <-chan chan<- error
}

// Description is what a node says about itself.
type Description struct {
	// Labels are those of the configuration. The name of the host, the operating system and the architecture are
	// added to them.
	Labels map[string]string
	// Status is as Status returns it. Its conditions have a reason and a message each, and need no times.
	Status corev1.NodeStatus
	// Drivers are the registered CSI drivers.
	Drivers []csi.Registered
}

// Controller keeps a Node and its Lease. Its methods are safe for concurrent use; Run is called once.
type Controller struct {
	o          Options
	node       atomic.Pointer[corev1.Node] // the newest that is known
	registered chan struct{}               // closed by Run when there is one
	deleted    atomic.Bool                 // the last read did not find the Node

	// What follows belongs to the goroutine of Run.

	fresh    bool              // the newest Node can be compared with; else the next one is read anew
	reportAt time.Time         // when the status is written although nothing changed
	labels   map[string]string // those that we gave the Node
	ignored  map[string]any    // the status fields that the API server did not accept in the last write
	refused  []string          // names of labels that a node may not have by itself, as last told
	status   problem
	metadata problem
	csiNode  csiNode
}

// New returns a Controller that does nothing yet.
func New(o Options) *Controller {
	on := target{events: o.Events, host: o.Client.Host, name: o.Name}
	return &Controller{
		o: o, registered: make(chan struct{}),
		status:   problem{target: on, reason: "NodeStatusUpdateFailed", action: "update the status of Node"},
		metadata: problem{target: on, reason: "NodeLabelsUpdateFailed", action: "update the labels of Node"},
		csiNode: csiNode{
			problem: problem{target: on, reason: "CSINodeUpdateFailed", action: "publish the CSI drivers of Node"},
			started: time.Now(), seen: map[string]bool{},
		},
	}
}

// Node returns the Node as it was last read or written, or nil if it does not exist. It must not be changed.
func (c *Controller) Node() *corev1.Node {
	if c.deleted.Load() {
		return nil
	}
	return c.node.Load()
}

// Run keeps the Node and its Lease until ctx ends. Whatever fails is tried again and told as an event, so it
// returns nil.
func (c *Controller) Run(ctx context.Context) error {
	var renewals sync.WaitGroup
	defer renewals.Wait()
	renewals.Go(func() {
		select {
		case <-c.registered: // the Lease belongs to the Node
			newLease(c.o, c.Node).run(ctx)
		case <-ctx.Done():
		}
	})
	began, wasReady := time.Now(), false
	failing, starting := retries(), wait.Backoff{Duration: 100 * time.Millisecond, Factor: 1.5, Steps: 10, Cap: time.Second}
	var flushes []chan<- error
	for {
		bound, cancel := context.WithTimeout(ctx, callTimeout)
		now := c.o.Describe(bound)
		cancel()
		ready, err := c.update(ctx, now)
		if ctx.Err() != nil {
			return nil
		}
		c.status.observe(err)
		if node := c.Node(); node != nil {
			bound, cancel := context.WithTimeout(ctx, callTimeout)
			c.o.Observe(bound, node)
			cancel()
		}
		for _, result := range flushes {
			result <- err
		}
		c.fresh = err == nil
		if err == nil {
			err = c.updateDrivers(ctx, now.Drivers)
		}
		wasReady = wasReady || ready
		pause := computeEvery
		switch {
		case err != nil:
			pause = failing.Step()
		case !wasReady && time.Since(began) < startupPeriod:
			pause = starting.Step()
		}
		if err == nil {
			failing = retries()
		}
		if flushes = c.wait(ctx, pause); ctx.Err() != nil {
			return nil
		}
	}
}

// wait returns when the next update is due, with all flushes that it serves.
func (c *Controller) wait(ctx context.Context, pause time.Duration) (flushes []chan<- error) {
	select {
	case <-ctx.Done():
	case <-c.o.Changed:
	case <-time.After(pause):
	case result := <-c.o.Flush:
		flushes = append(flushes, result)
	}
	for {
		select {
		case result := <-c.o.Flush:
			flushes = append(flushes, result)
		default:
			return flushes
		}
	}
}

// retries returns how long to wait after each failure.
func retries() wait.Backoff {
	return wait.Backoff{Duration: 200 * time.Millisecond, Factor: 2, Jitter: 0.1, Steps: 10, Cap: 7 * time.Second}
}

// remember takes a Node that the API server has returned.
func (c *Controller) remember(node *corev1.Node) {
	first := c.node.Swap(node) == nil
	c.deleted.Store(false)
	if first {
		close(c.registered)
	}
}
