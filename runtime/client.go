package runtime

import (
	"context"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"
	"k8s.io/apimachinery/pkg/util/wait"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	"k8s.io/utils/lru"

	"nodelet.dev/nodelet/internal/host/readlimit"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/convert"
)

// How long to wait between attempts to connect, and for one attempt.
const (
	dialBackoffMin = 100 * time.Millisecond
	dialBackoffMax = 3 * time.Second
	dialTimeout    = 10 * time.Second
)

// Client speaks to one CRI runtime. All methods are safe for concurrent use. They work while Run runs.
type Client struct {
	o   Options
	cri services

	// conn is nil until the runtime answered for the first time; Run sets it.
	conn      atomic.Pointer[connection]
	connected chan struct{} // closed by Run once conn is set
	attempted chan struct{} // closed by Run after its first attempt to connect
	// absence is why the last attempt to connect failed; Run sets it.
	absence atomic.Pointer[error]
	running atomic.Bool
	// life is the context of Run, nil before it: of what is to be done after the
	// caller has given up.
	life atomic.Pointer[context.Context]

	cache         *detailCache
	imageUsers    *lru.Cache // whom images run as, by reference: a convert.ImageUser
	pulls         *flights
	pullSlots     *semaphore.Weighted
	pullRate      *rate.Limiter
	pullsWaiting  atomic.Int64
	sandboxStarts *semaphore.Weighted
	hostStarts    *semaphore.Weighted // of those in the network of the machine
	removed       removedSandboxes
	eventSource   atomic.Value // of string: what Status reports
	signal        signaller
	nodeOverrides
}

// nodeOverrides are the parts of Options.Node that can change while the client runs.
type nodeOverrides struct {
	// seccompDefault is whether containers without a profile get the runtime's own.
	seccompDefault atomic.Bool
	hostIPs        atomic.Pointer[[]string] // nil before Network.SetHostIPs
}

// New returns a client that is not connected yet.
func New(o Options) *Client {
	o = o.withDefaults()
	o.Node.MaskedPaths = throttlePaths()
	o.Node.SELinux = o.MachineSecurity().SELinux // it takes a reboot to change that
	limit, burst := pullRate(o.PullQPS, o.PullBurst)
	c := &Client{
		o:             o,
		connected:     make(chan struct{}),
		attempted:     make(chan struct{}),
		cache:         newDetailCache(),
		imageUsers:    lru.New(maxImageUsers),
		pulls:         newFlights(),
		pullSlots:     semaphore.NewWeighted(int64(o.MaxParallelPulls)),
		pullRate:      rate.NewLimiter(limit, burst),
		sandboxStarts: semaphore.NewWeighted(int64(o.MaxSandboxStarts)),
		hostStarts:    semaphore.NewWeighted(int64(o.MaxSandboxStarts)),
		signal:        signalByPidfd,
	}
	c.cri = services{runtimeapi.NewRuntimeServiceClient(calls{c}), runtimeapi.NewImageServiceClient(calls{c})}
	c.seccompDefault.Store(o.Node.SeccompDefault)
	c.eventSource.Store(EventsNone)
	return c
}

// Run connects, trying for as long as it takes, and runs the shared pulls until
// ctx ends. It waits for what it started. A Client runs once.
func (c *Client) Run(ctx context.Context) error {
	if c.o.RuntimeEndpoint == "" && c.o.Dialer == nil {
		return pod.Errorf(pod.ClassInvalid, "", "cannot connect to the container runtime: no endpoint is given")
	}
	if c.running.Swap(true) {
		return pod.Errorf(pod.ClassInvalid, "", "cannot run the runtime client twice")
	}
	c.life.Store(&ctx)
	if err := c.connect(ctx); err != nil {
		return nil // only the end of ctx gets here
	}
	var pulls sync.WaitGroup
	defer func() {
		close(c.pulls.ended)
		pulls.Wait()
		if conn := c.conn.Swap(nil); conn != nil {
			conn.close()
		}
	}()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-c.pulls.wake:
			for _, f := range c.pulls.take() {
				pulls.Go(func() { c.fly(ctx, f) })
			}
		}
	}
}

// Connect waits until Run has reached the runtime.
func (c *Client) Connect(ctx context.Context) error {
	select {
	case <-c.connected:
		return nil
	case <-ctx.Done():
		return failed(ctx.Err(), "", "connect to the container runtime at %s", c.o.RuntimeEndpoint)
	}
}

func (c *Client) connect(ctx context.Context) error {
	retry := wait.Backoff{Duration: dialBackoffMin, Cap: dialBackoffMax, Factor: 2, Steps: math.MaxInt}
	attempted := sync.OnceFunc(func() { close(c.attempted) })
	defer attempted()
	return retry.DelayFunc().Until(ctx, true, true, func(ctx context.Context) (bool, error) {
		began := time.Now()
		attempt, cancel := context.WithTimeout(ctx, dialTimeout)
		conn, err := dial(attempt, c.o)
		cancel()
		c.o.Observe("Connect", time.Since(began), err)
		if err == nil {
			c.conn.Store(conn)
			close(c.connected)
			return true, nil
		}
		if why := unreachable(c.o.RuntimeEndpoint, err); ctx.Err() == nil {
			c.absence.Store(&why)
		}
		attempted()
		return false, nil
	})
}

// connection returns the connection, or why there is none. It waits for the first attempt to
// connect, which takes a moment: whoever is refused comes back much later.
func (c *Client) connection(ctx context.Context) (*connection, error) {
	select {
	case <-c.attempted:
	case <-ctx.Done():
	}
	if conn := c.conn.Load(); conn != nil {
		return conn, nil
	}
	if why := c.absence.Load(); why != nil {
		return nil, pod.Errorf(pod.ClassUnavailable, "", "cannot call the container runtime: %w", *why)
	}
	return nil, pod.Errorf(pod.ClassUnavailable, "", "cannot call the container runtime: %s is not connected", c.o.RuntimeEndpoint)
}

// node returns what conversions need to know of the machine. Its resolver
// configuration may change while we run.
func (c *Client) node() (convert.Node, error) {
	resolv := convert.NoResolvConf
	if c.o.ResolvConf != "" {
		text, err := readlimit.File(c.o.ResolvConf, readlimit.System)
		if err != nil {
			return convert.Node{}, pod.Errorf(pod.ClassUnknown, convert.ReasonSandboxConfig, "cannot read the node's resolver configuration: %w",
				err)
		}
		resolv = string(text)
	}
	node := c.o.Node
	node.ResolvConf, node.SeccompDefault = resolv, c.seccompDefault.Load()
	if ips := c.hostIPs.Load(); ips != nil {
		node.HostIPs = *ips
	}
	return node, nil
}

// throttlePaths are files of processors that give away what else the machine is
// doing, so they are masked where they exist.
func throttlePaths() []string {
	paths, err := filepath.Glob("/sys/devices/system/cpu/cpu[0-9]*/thermal_throttle")
	if err != nil {
		return nil // the pattern is a constant and valid
	}
	slices.Sort(paths)
	return paths
}
