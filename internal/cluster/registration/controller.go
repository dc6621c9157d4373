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
	// updatePeriod is how often the status is computed. It is written only if it has changed.
	updatePeriod = 10 * time.Second
	// startupPeriod is how long a node that has never been ready is checked more often, so that pods start sooner.
	startupPeriod = 2 * time.Minute
	// reportJitter spreads the reports of nodes that started together, as a share of Options.ReportPeriod.
	reportJitter = 0.1
	// callTimeout limits each request and each callback.
	callTimeout = 10 * time.Second
)

// Options configures a Controller.
type Options struct {
	Client *kubeclient.Client
	Events *events.Log
	Name   string // of the Node
	// Taints are set only at registration, because a node may not change its own.
	Taints []corev1.Taint
	// ProviderID is optional, and is set only if the Node has none.
	ProviderID string
	// AwaitNode leaves the creation of the Node to an administrator.
	AwaitNode bool
	// ExternalCloud leaves the Node's initialization and addresses to a cloud controller manager. NodeIPs are the
	// configured addresses, if any, which are passed to it.
	ExternalCloud bool
	NodeIPs       []string
	// LeaseSeconds is the Lease duration, and must be positive.
	LeaseSeconds int32
	// ReportPeriod is how often an unchanged status is written.
	ReportPeriod time.Duration
	// Inherit, if set, receives the Node as the previous agent has left it, before the first Describe. It is not called if the Node
	// cannot be read then.
	Inherit func(node *corev1.Node)
	// Describe returns the node's current state. It may block, but must return when ctx is done.
	Describe func(ctx context.Context) Description
	// Observe receives the Node after each update. It must return when ctx is done.
	Observe func(ctx context.Context, node *corev1.Node)
	// Changed triggers an update before the next periodic one.
	Changed <-chan struct{}
	// Flush is like Changed, and sends the result of that update to the received channel, which must be buffered.
	Flush <-chan chan<- error
}

// Description is the state that a node reports.
type Description struct {
	// Labels are the configured labels. The hostname, OS and architecture labels are added.
	Labels map[string]string
	// Status is the result of [Status]. The Controller sets the conditions' timestamps.
	Status corev1.NodeStatus
	// Drivers are the registered CSI drivers.
	Drivers []csi.DriverInfo
	// Expires, if set, is when the status may change without an event. The next update comes no later, unless this one fails.
	Expires time.Time
}

// nextUpdate returns the pause until the periodic update.
func (d Description) nextUpdate() time.Duration {
	if d.Expires.IsZero() {
		return updatePeriod
	}
	return min(updatePeriod, time.Until(d.Expires))
}

// Controller maintains a Node and its Lease. It is safe for concurrent use; call Run once.
type Controller struct {
	o          Options
	node       atomic.Pointer[corev1.Node] // the latest known version
	registered chan struct{}               // closed once node is set
	deleted    atomic.Bool                 // the last read did not find the Node

	// The remaining fields are owned by Run's goroutine.

	cachedReadOK        bool              // node's resourceVersion is valid for a cached read
	reportAt            time.Time         // when to write even an unchanged status
	appliedLabels       map[string]string // the labels that this agent has set
	droppedStatusFields map[string]any    // the status fields that the API server did not accept in the last write
	restrictedLabels    []string          // the restricted labels last reported
	statusFailures      failureReporter
	metadataFailures    failureReporter
	csiNode             csiNode
}

// New returns a Controller.
func New(o Options) *Controller {
	eventTarget := target{events: o.Events, host: o.Client.Host, name: o.Name}
	return &Controller{
		o: o, registered: make(chan struct{}),
		statusFailures:   failureReporter{target: eventTarget, reason: "NodeStatusUpdateFailed", action: "update the status of Node"},
		metadataFailures: failureReporter{target: eventTarget, reason: "NodeLabelsUpdateFailed", action: "update the labels of Node"},
		csiNode: csiNode{
			failureReporter: failureReporter{target: eventTarget, reason: "CSINodeUpdateFailed", action: "publish the CSI drivers of Node"},
			started:         time.Now(), seen: map[string]bool{},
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

// Run maintains the Node and its Lease until ctx is done. Failures are recorded as events and retried.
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
	if c.o.Inherit != nil {
		if node, err := c.read(ctx); err == nil { // the first update reports an error
			c.o.Inherit(node)
		}
	}
	began, wasReady := time.Now(), false
	errorBackoff, startupBackoff := newBackoff(), wait.Backoff{Duration: 100 * time.Millisecond, Factor: 1.5, Steps: 10, Cap: time.Second}
	var flushes []chan<- error
	for {
		callCtx, cancel := context.WithTimeout(ctx, callTimeout)
		desc := c.o.Describe(callCtx)
		cancel()
		ready, err := c.update(ctx, desc)
		if ctx.Err() != nil {
			return nil
		}
		c.statusFailures.observe(err)
		if node := c.Node(); node != nil {
			callCtx, cancel := context.WithTimeout(ctx, callTimeout)
			c.o.Observe(callCtx, node)
			cancel()
		}
		for _, result := range flushes {
			result <- err
		}
		c.cachedReadOK = err == nil
		if err == nil {
			err = c.updateDrivers(ctx, desc.Drivers)
		}
		wasReady = wasReady || ready
		pause := desc.nextUpdate()
		switch {
		case err != nil:
			pause = errorBackoff.Step()
		case !wasReady && time.Since(began) < startupPeriod:
			pause = startupBackoff.Step()
		}
		if err == nil {
			errorBackoff = newBackoff()
		}
		flushes = c.wait(ctx, pause)
		if ctx.Err() != nil {
			return nil
		}
	}
}

// wait blocks until the next update is due, and returns the pending Flush requests.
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

func newBackoff() wait.Backoff {
	return wait.Backoff{Duration: 200 * time.Millisecond, Factor: 2, Jitter: 0.1, Steps: 10, Cap: 7 * time.Second}
}

// setNode caches a Node from the API server.
func (c *Controller) setNode(node *corev1.Node) {
	first := c.node.Swap(node) == nil
	c.deleted.Store(false)
	if first {
		close(c.registered)
	}
}
