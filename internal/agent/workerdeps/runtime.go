package workerdeps

import (
	"cmp"
	"context"
	"net"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/agent/activity"
	"nodelet.dev/nodelet/internal/agent/nodeconfig"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/images"
	"nodelet.dev/nodelet/internal/network"
	"nodelet.dev/nodelet/internal/network/proxy"
	"nodelet.dev/nodelet/internal/node"
	"nodelet.dev/nodelet/internal/node/cgroups"
	"nodelet.dev/nodelet/internal/node/gc"
	"nodelet.dev/nodelet/internal/node/logs"
	"nodelet.dev/nodelet/internal/node/volumes"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/podsync/cache"
	"nodelet.dev/nodelet/internal/podsync/status"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/telemetry"
	"nodelet.dev/nodelet/internal/telemetry/events"
	"nodelet.dev/nodelet/internal/telemetry/metrics"
	"nodelet.dev/nodelet/pleg"
	"nodelet.dev/nodelet/probes"
	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/convert"
)

// Options are what a Runtime is built from. All of them are needed but Dial.
type Options struct {
	Version string
	// Started is the configuration with which the agent was started, and Current the one that is in
	// force.
	Started config.Configuration
	Current *config.Current
	Facts   node.Facts
	Now     func() pod.Timestamp
	Store   *store.Store
	Events  *events.Log
	Metrics *metrics.Metrics
	Pods    *cache.Cache
	Objects *objects.Holder
	// Dial leads to a runtime in this process, whose pods use nothing of the machine; nil for the one of
	// the configuration.
	Dial func(context.Context, string) (net.Conn, error)
}

// Runtime is large because it has a field for each part: this is where they are joined. It does hardly
// anything itself.
type Runtime struct {
	Options
	Client   *runtime.Client
	PLEG     *pleg.PLEG
	Images   *images.Manager
	Logs     *logs.Manager
	Activity *activity.Tracker
	Volumes  *volumes.Manager
	Cgroups  *cgroups.Manager
	Users    *node.UserRanges
	Prober   *probes.Manager
	Services *proxy.Proxy
	// Probed are the metrics of the probes.
	Probed *metrics.Probes

	ports   *network.HostPorts
	usesKey convert.UsesKey
	tracer  *telemetry.Tracer // nil when nothing is traced
	dead    *gc.Collector     // removes dead containers
	// unreleased passes the sandboxes of earlier boots from clearNetworks to releaseNetworks.
	unreleased chan []string
}

// New returns a Runtime. Its probes end when ctx does, at the latest.
func New(ctx context.Context, o Options) *Runtime {
	r := &Runtime{
		Options: o, Users: node.NewUserRanges(o.Store), ports: network.NewHostPorts(), Probed: metrics.NewProbes(o.Pods.Has),
		usesKey: usesKey(o.Store), tracer: newTracer(o.Started, o.Facts.Name, o.Version), unreleased: make(chan []string, 1),
	}
	r.Activity = activity.New(o.Metrics, r.tracer, o.Events, o.Now)
	r.Volumes = newVolumes(o.Started, o.Facts, o.Objects)
	r.Services = r.newServices()
	sources := images.NewSources(images.Options{
		Config: o.Current, Store: o.Store, Objects: o.Objects, Events: o.Events, Now: o.Now, NoSocket: o.Dial != nil,
	})
	// The groups are opened for the first pod, when there is a client to ask.
	groups := nodeconfig.Cgroups(o.Started, o.Facts, func(ctx context.Context) (string, error) { return r.Client.CgroupDriver(ctx) }, o.Events)
	groups.Off = groups.Off || o.Dial != nil
	r.Cgroups = cgroups.New(groups)
	r.Client = r.newClient(sources)
	r.PLEG = newPLEG(r.Client, o.Metrics)
	r.Prober = r.newProber(ctx)
	r.dead = &gc.Collector{
		Runtime: gcRuntime{r.Client}, Worked: o.Pods.Has, PodLogsDir: o.Started.PodLogsDir, LinksDir: nodeconfig.LinksDir(o.Started),
		Failed: func(err error) { o.Events.Node(corev1.EventTypeWarning, "ContainerGCFailed", err.Error()) },
	}
	r.Images = images.New(sources, r.Client, o.Pods, o.Metrics, r.Activity, r.RemoveDead)
	r.Logs = logs.New(o.Started.PodLogsDir, o.Pods, r.Volumes, o.Dial != nil)
	return r
}

func (r *Runtime) newClient(sources *images.Sources) *runtime.Client {
	o := nodeconfig.Runtime(r.Started, r.Facts)
	o.Dialer, o.CgroupParent = r.Dial, r.Cgroups.Parent
	o.Credentials, o.Arriving, o.Access, o.Flying = sources.Credentials, sources.Arriving, sources, sources.PullBegins
	o.Objects, o.Files, o.Users, o.UsesKey = r.Objects, r.Volumes, r.Users, r.usesKey
	o.Observe = func(op string, took time.Duration, err error) { r.Metrics.Operation(op, took, err != nil) }
	o.Pulled = r.Metrics.Pulled
	if r.tracer != nil {
		o.Trace = r.tracer.Call
	}
	return runtime.New(o)
}

func newVolumes(c config.Configuration, facts node.Facts, held *objects.Holder) *volumes.Manager {
	return volumes.New(volumes.Options{
		Root: c.RootDirectory, MemoryBytes: facts.Allocatable.Memory().Value(), Objects: held,
		Resource: func(p *corev1.Pod, ref *corev1.ResourceFieldSelector) (string, error) {
			return convert.ResourceValue(p, ref, convert.Node{Allocatable: facts.Allocatable})
		},
	})
}

// Connect works until ctx ends: it keeps the connection to the runtime, and sends what is traced. It
// is to outlive all that calls the runtime.
func (r *Runtime) Connect(ctx context.Context) error {
	if err := r.tracer.Connect(ctx); err != nil { // dropping spans is the worst that an absent collector does
		klog.ErrorS(err, "Cannot send traces", "endpoint", r.Started.Tracing.Endpoint)
	}
	parts, ctx := errgroup.WithContext(ctx)
	parts.Go(func() error { return r.Client.Run(ctx) })
	parts.Go(func() error { return r.Images.RunProgress(ctx) })
	return parts.Wait()
}

// Run works until ctx ends: it follows pods, runs probes, rotates logs, and pulls and collects images.
func (r *Runtime) Run(ctx context.Context) error {
	parts, ctx := errgroup.WithContext(ctx)
	parts.Go(func() error { r.PLEG.Run(ctx); return nil })
	parts.Go(func() error { return r.Prober.Run(ctx) })
	parts.Go(func() error { return r.Images.Run(ctx) })
	parts.Go(func() error { return r.Services.Run(ctx) })
	parts.Go(func() error { return r.dead.Run(ctx) })
	parts.Go(func() error { r.releaseNetworks(ctx); return nil })
	if r.Dial == nil {
		parts.Go(func() error { r.watchPodRules(ctx); return nil })
	}
	parts.Go(func() error { return r.Logs.NewRotator(r.Current, r.Events, r.Client.ReopenContainerLog).Run(ctx) })
	return parts.Wait()
}

// Close is called when no worker is left, and before the context of Connect ends.
func (r *Runtime) Close(ctx context.Context) {
	if err := r.tracer.Shutdown(ctx); err != nil {
		klog.ErrorS(err, "Cannot end the traces")
	}
	r.Cgroups.Close()
}

// Adopt prepares for the worker of a pod, which may run already, and returns its record with the
// numbers of the next instances.
func (r *Runtime) Adopt(in pod.Instance) pod.Record {
	rec := r.Logs.CountAttempts(in.Pod, in.Record)
	if rec.Sandbox.Attempts > 0 {
		r.Cgroups.Adopt(in.Pod)
		if rec.Phase < pod.PhaseTerminated {
			r.ports.Adopt(in.Pod)
		}
	}
	return rec
}

// ClaimPorts takes the host ports of a pod that runs.
func (r *Runtime) ClaimPorts(p *corev1.Pod) { r.ports.Adopt(p) }

// RemoveDead removes as many dead containers as possible.
func (r *Runtime) RemoveDead(ctx context.Context) error {
	c := *r.dead
	c.Ended = func(uid types.UID) bool { return needsNoDead(r.Pods, uid) }
	return c.Round(ctx)
}

// needsNoDead reports whether the dead containers of a pod are of no use: its record has all that is
// to be known of them, and none is started again.
func needsNoDead(pods *cache.Cache, uid types.UID) bool {
	r, known := pods.Get(uid)
	evicted := r.Record.Suspension != nil && r.Record.Suspension.Reason == podmanager.ReasonEvicted
	return known && (status.Terminal(r.Status.Phase) || evicted && !r.Observed.Live())
}

// gcRuntime is the runtime as the collector asks for it.
type gcRuntime struct{ *runtime.Client }

func (r gcRuntime) List(ctx context.Context) (map[types.UID]pod.Observation, error) {
	l, err := r.Client.List(ctx)
	return l.Pods, err
}

func newPLEG(client *runtime.Client, counts *metrics.Metrics) *pleg.PLEG {
	o := pleg.Defaults()
	o.Observe = counts.Relist
	return pleg.New(plegRuntime{client}, o)
}

// plegRuntime is the runtime as the PLEG asks for it.
type plegRuntime struct{ *runtime.Client }

func (r plegRuntime) List(ctx context.Context) (pleg.Listing, error) {
	l, err := r.Client.List(ctx)
	return pleg.Listing(l.Pods), err
}

// Events translates hints.
func (r plegRuntime) Events(ctx context.Context, out chan<- pleg.Hint) error {
	if err := r.Connect(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	hints := make(chan runtime.Hint)
	ended := make(chan error, 1)
	go func() {
		ended <- r.Client.Events(ctx, hints)
		close(hints)
	}()
	for h := range hints {
		hint := pleg.Hint{UID: h.UID, ID: h.ID, Ended: h.What == runtime.HintStopped}
		select {
		case out <- hint:
		case <-ctx.Done():
			cancel()
		}
	}
	return <-ended
}

// usesKey returns the key of the sums over what containers use of objects.
func usesKey(db *store.Store) convert.UsesKey {
	key, err := db.RandomKey("usesKey")
	if err != nil {
		klog.ErrorS(err, "Containers that are made now are not restarted by changes of objects after the next start of the agent")
	}
	return key
}

// collector is where spans go when the configuration does not say, as for the
// kubelet.
const collector = "localhost:4317"

// newTracer returns the tracer that the configuration asks for, or nil. No trace
// comes from elsewhere, so a rate of zero keeps none.
func newTracer(c config.Configuration, node, version string) *telemetry.Tracer {
	if c.Tracing == nil {
		return nil
	}
	rate := c.Tracing.SamplingRatePerMillion
	if rate == nil || *rate == 0 {
		klog.InfoS("No trace is kept: tracing.samplingRatePerMillion is 0")
		return nil
	}
	return telemetry.New(telemetry.Options{Endpoint: cmp.Or(c.Tracing.Endpoint, collector), PerMillion: *rate, Node: node, Version: version})
}
