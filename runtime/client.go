package runtime

import (
	"context"
	"sync/atomic"

	"golang.org/x/sync/semaphore"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/convert"
)

// Client is a client of one CRI runtime. Its methods work only while [Client.Run] is running, and are safe for concurrent use.
type Client struct {
	options   Options
	owner     *ownerFilter
	transport *transport
	cri       services
	cache     *statusCache
	images    *imageManager
	processes *processKiller
	leaked    *leakedContainers

	sandboxStarts     *semaphore.Weighted
	hostNetworkStarts *semaphore.Weighted

	runCtx         atomic.Pointer[context.Context] // Run's context, for cleanup that outlives a caller
	eventSource    atomic.Value                    // the string in Status.Events
	seccompDefault atomic.Bool
	hostIPs        atomic.Pointer[[]string]     // nil before SetHostIPs
	nodeDefaults   atomic.Pointer[convert.Node] // nil before SetNodeDefaults
}

// New returns a client that is not connected yet.
func New(o Options) *Client {
	o = o.withDefaults()
	o.Node.MaskedPaths = thermalThrottleMaskedPaths()
	o.Node.SELinux = o.MachineSecurity().SELinux // changes only with a reboot
	t := newTransport(o)
	cri := services{runtimeapi.NewRuntimeServiceClient(t), runtimeapi.NewImageServiceClient(t)}
	own := &ownerFilter{name: o.Owner, adopted: map[types.UID]string{}}
	c := &Client{
		options:           o,
		owner:             own,
		transport:         t,
		cri:               cri,
		cache:             newStatusCache(cri),
		images:            newImageManager(cri, newPullScheduler(t.ready, o), o),
		processes:         &processKiller{cri: cri},
		leaked:            &leakedContainers{transport: t, owner: own, cleanupSem: semaphore.NewWeighted(1)},
		sandboxStarts:     semaphore.NewWeighted(int64(o.MaxSandboxStarts)),
		hostNetworkStarts: semaphore.NewWeighted(int64(o.MaxSandboxStarts)),
	}
	c.seccompDefault.Store(o.Node.SeccompDefault)
	c.eventSource.Store(EventsNone)
	return c
}

// Run connects to the runtime, retrying indefinitely, and runs image pulls until ctx is done. It returns once the pulls have
// stopped. It can be called only once.
func (c *Client) Run(ctx context.Context) error {
	if c.options.RuntimeEndpoint == "" && c.options.Dialer == nil {
		return pod.Errorf(pod.ClassInvalid, "", "cannot connect to the container runtime: no endpoint is configured")
	}
	if err := validateOwner(c.options.Owner); err != nil {
		return err
	}
	if !c.runCtx.CompareAndSwap(nil, &ctx) {
		return pod.Errorf(pod.ClassInvalid, "", "cannot run the runtime client twice")
	}
	if err := c.transport.connect(ctx); err != nil {
		return nil // ctx is done
	}
	defer c.transport.close()
	c.images.pulls.run(ctx, c.images.pullAndRecordAccess)
	return nil
}

// Connect waits until Run has connected to the runtime.
func (c *Client) Connect(ctx context.Context) error {
	select {
	case <-c.transport.connected:
		return nil
	case <-ctx.Done():
		return wrapError(ctx.Err(), "", "connect to the container runtime at %s", c.options.RuntimeEndpoint)
	}
}
