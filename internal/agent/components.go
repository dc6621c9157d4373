package agent

import (
	"cmp"
	"context"
	"net/netip"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/agent/activity"
	"nodelet.dev/nodelet/internal/agent/workerdeps"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host/hostnet"
	"nodelet.dev/nodelet/internal/images"
	"nodelet.dev/nodelet/internal/network/poddns"
	"nodelet.dev/nodelet/internal/network/proxy"
	"nodelet.dev/nodelet/internal/node"
	"nodelet.dev/nodelet/internal/node/cgroups"
	"nodelet.dev/nodelet/internal/node/devices"
	"nodelet.dev/nodelet/internal/node/gc"
	"nodelet.dev/nodelet/internal/node/housekeeping"
	"nodelet.dev/nodelet/internal/node/logs"
	"nodelet.dev/nodelet/internal/node/volumes"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/podsync/cache"
	"nodelet.dev/nodelet/internal/podsync/status"
	"nodelet.dev/nodelet/internal/server/kubeapi/access"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/telemetry"
	"nodelet.dev/nodelet/internal/telemetry/events"
	"nodelet.dev/nodelet/internal/telemetry/metrics"
	"nodelet.dev/nodelet/pleg"
	"nodelet.dev/nodelet/probes"
	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/convert"
)

// commonDeps is the configuration and state that most components need.
type commonDeps struct {
	Version       string
	StartupConfig config.Configuration // at startup
	Current       *config.Current      // after reloads
	NodeInfo      node.Info
	Network       *hostnet.Monitor
	Now           func() pod.Timestamp
	Store         *store.Store
	Events        *events.Log
	Metrics       *metrics.Metrics
	Pods          *cache.Cache
	Objects       *objects.Cache
	CSI           clusterCSI
	Devices       *devices.Manager
	Names         workerdeps.PodNamer
	// NodeChanged triggers an update of the cluster's Node object.
	NodeChanged chan struct{}
}

// components constructs, starts and stops the node's managers. Other types receive only the ones that they call.
type components struct {
	commonDeps
	Client         *runtime.Client
	PLEG           *pleg.PLEG
	InitialListing *housekeeping.InitialListing
	Images         *images.Manager
	Logs           *logs.Manager
	Activity       *activity.Tracker
	Volumes        *volumes.Manager
	Cgroups        *cgroups.Manager
	UserNamespaces *node.UserRanges
	Prober         *probes.Manager
	Services       *proxy.Proxy
	PodDNS         *poddns.Manager
	ProbeMetrics   *metrics.Probes
	PodAPI         *access.PodServer // nil without podAPIAccess, and in a cluster

	configHashKey convert.UsesKey
	tracer        *telemetry.Tracer // nil when tracing is off
	containerGC   *gc.Collector
}

// newComponents constructs the components. Probes stop when ctx is done.
func newComponents(ctx context.Context, o commonDeps, overrides hostOverrides) *components {
	o.NodeChanged = make(chan struct{}, 1)
	o.Names = workerdeps.PodNamer{
		Node: o.NodeInfo.Name, Cluster: o.StartupConfig.JoinsCluster(), LogsDir: o.StartupConfig.PodLogsDir, Pods: o.Pods,
	}
	o.CSI, o.Devices = newClusterCSI(o), newDevices(o, !overrides.noPlugins)
	r := &components{
		commonDeps: o, UserNamespaces: node.NewUserRanges(o.Store), ProbeMetrics: metrics.NewProbes(o.Pods.Has),
		configHashKey: loadConfigHashKey(o.Store), tracer: newTracer(o.StartupConfig, o.NodeInfo.Name, o.Version),
		InitialListing: housekeeping.NewInitialListing(),
	}
	r.Activity = activity.New(o.Metrics, r.tracer, o.Events, o.Now)
	r.Volumes = newVolumes(o)
	if o.StartupConfig.PodAPIAccess && !o.StartupConfig.JoinsCluster() {
		r.PodAPI = access.NewPodServer(o.Store, o.Pods, o.Objects)
	}
	r.Services = r.newServices(overrides)
	sources := images.NewPullHooks(images.Options{
		Config: o.Current, Store: o.Store, Objects: o.Objects, Events: o.Events, Now: o.Now, FakeRuntime: overrides.noContainerdAPI,
	})
	// Cgroups are opened for the first pod, by which time the client exists.
	driver := func(ctx context.Context) (string, error) { return r.Client.CgroupDriver(ctx) }
	cgroupOpts := cgroupOptions(o.StartupConfig, o.NodeInfo, driver, o.Events)
	cgroupOpts.Disabled = cgroupOpts.Disabled || overrides.noCgroups
	r.Cgroups = cgroups.New(cgroupOpts)
	r.Client = r.newClient(overrides, sources)
	r.PodDNS = poddns.New(r.Client, r.Services, o.Pods, o.Network)
	r.PLEG = pleg.NewEvented(r.Client, pleg.Options{Observe: o.Metrics.Relist})
	r.Prober = workerdeps.NewProber(ctx, r.Client, o.Version, o.Events, r.ProbeMetrics, r.Activity)
	r.containerGC = &gc.Collector{
		Runtime: r.Client, HasWorker: o.Pods.Has, Reports: o.Pods.Started,
		PodLogsDir: o.StartupConfig.PodLogsDir, LinksDir: logLinksDir(o.StartupConfig),
		OnError: func(err error) { o.Events.Node(corev1.EventTypeWarning, "ContainerGCFailed", err.Error()) },
	}
	r.Images = images.New(sources, r.Client, o.Pods, o.Metrics, r.Activity, r.RemoveDeadContainers)
	r.Logs = logs.New(o.StartupConfig.PodLogsDir, o.Pods, r.Volumes, overrides.noInotify)
	r.Logs.NodeName = o.NodeInfo.Name
	return r
}

func (r *components) newClient(overrides hostOverrides, sources *images.PullHooks) *runtime.Client {
	o := runtimeOptions(r.StartupConfig, r.NodeInfo)
	o.Node.HostIPs = r.Network.NodeIPs() // watchAddresses updates them
	o.Dialer, o.CgroupParent = overrides.dial, r.Cgroups.Parent
	o.Credentials, o.WaitForImport, o.Access, o.PullStarted = sources.Credentials, sources.AwaitImport, sources, sources.BeginPull
	o.Objects, o.Files, o.Users, o.UsesKey = r.Objects, r.Volumes, r.UserNamespaces, r.configHashKey
	o.Observe = func(op string, took time.Duration, err error) { r.Metrics.Operation(op, took, err != nil) }
	o.WrapPull, o.Pulled = sources.WrapPull, r.Metrics.Pulled
	if r.tracer != nil {
		o.Trace = r.tracer.Call
	}
	return runtime.New(o)
}

func (r *components) newServices(overrides hostOverrides) *proxy.Proxy {
	o := proxy.Options{
		ClusterDomain: r.StartupConfig.ClusterDomain, Config: r.Current, Host: r.Network, Pods: r.Pods, Store: r.Store, Events: r.Events,
		UpdateHosts: func(p *corev1.Pod, ips []string, names string) error {
			text, err := volumes.HostsText(r.Names.WithInContainerName(p), ips, names, r.StartupConfig.ClusterDomain)
			if err != nil {
				return err
			}
			return r.Volumes.UpdateHosts(p.UID, text)
		},
	}
	if r.PodAPI != nil {
		o.APIPort = r.StartupConfig.Port
	}
	if r.StartupConfig.Services.Off() {
		o.DisabledReason = "Services are off: services.enabled is false in the configuration"
	}
	o.ClusterIPs, _ = netip.ParsePrefix(r.StartupConfig.Services.ClusterIPRange) // it was validated
	if !overrides.noNetfilter {
		// Like the cgroup root, the table is per agent, so that two agents can share a machine.
		table := strings.TrimPrefix(cgroups.DefaultRoot(r.StartupConfig.RootDirectory, config.Default().RootDirectory), "/")
		o.Rules, o.DNS = proxy.NewTable(table), dnsOptions(r.StartupConfig, r.NodeInfo, table)
	}
	return proxy.New(o)
}

// checkObjects returns the error that a new pod would get for a missing ConfigMap, Secret, key or claim, and its host paths.
func (r *components) checkObjects(p *corev1.Pod) ([]pod.RequiredPath, error) {
	paths, err := r.Volumes.CheckSources(p)
	return paths, cmp.Or(err, convert.CheckEnvSources(p, r.Objects))
}

// hashContainerConfig hashes the ConfigMap and Secret values that a container uses.
func (r *components) hashContainerConfig(p *corev1.Pod, container, previousHash string) string {
	c, _ := pod.Find(&p.Spec, container)
	if c == nil {
		return ""
	}
	return r.configHashKey.Hash(p, c, r.Objects, previousHash)
}

func newVolumes(o commonDeps) *volumes.Manager {
	c, nodeInfo := o.StartupConfig, o.NodeInfo
	return volumes.New(volumes.Options{
		Root: c.RootDirectory, ClaimsDir: c.ClaimsDirectory, MemoryBytes: nodeInfo.Allocatable.Memory().Value(), Objects: o.Objects,
		CSI: o.CSI.manager, Events: o.Events, WithSandboxName: o.Names.WithInContainerName,
		Resource: func(p *corev1.Pod, ref *corev1.ResourceFieldSelector) (string, error) {
			return convert.ResourceValue(p, ref, convert.Node{Allocatable: nodeInfo.Allocatable})
		},
	})
}

// Connect maintains the connections to the runtime and the trace collector. It must outlive all callers of the runtime.
func (r *components) Connect(ctx context.Context) error {
	if err := r.tracer.Connect(ctx); err != nil { // without a collector, spans are only dropped
		klog.ErrorS(err, "Cannot send traces", "endpoint", r.StartupConfig.Tracing.Endpoint)
	}
	tasks, ctx := errgroup.WithContext(ctx)
	tasks.Go(func() error { return r.Client.Run(ctx) })
	tasks.Go(func() error { return r.Images.RunProgress(ctx) })
	return tasks.Wait()
}

// Run runs the background loops until ctx is done.
func (r *components) Run(ctx context.Context) error {
	tasks, ctx := errgroup.WithContext(ctx)
	tasks.Go(func() error {
		r.PLEG.Seed(r.InitialListing.Wait(ctx))
		r.PLEG.Run(ctx)
		return nil
	})
	tasks.Go(func() error { return r.Prober.Run(ctx) })
	tasks.Go(func() error { return r.Images.Run(ctx) })
	tasks.Go(func() error { return r.Services.Run(ctx) })
	tasks.Go(func() error { return r.Devices.Run(ctx) })
	tasks.Go(func() error { return r.containerGC.Run(ctx) })
	tasks.Go(func() error { return r.Logs.NewRotator(r.Current, r.Events, r.Client.ReopenContainerLog).Run(ctx) })
	return tasks.Wait()
}

// Close must be called after the workers have stopped and before Connect returns.
func (r *components) Close(ctx context.Context) {
	if err := r.tracer.Shutdown(ctx); err != nil {
		klog.ErrorS(err, "Cannot flush the remaining traces")
	}
	r.Cgroups.Close()
}

// RemoveDeadContainers removes as many dead containers as possible.
func (r *components) RemoveDeadContainers(ctx context.Context) error {
	c := *r.containerGC
	c.Completed = func(uid types.UID) bool { return canRemoveDeadContainers(r.Pods, uid) }
	return c.Collect(ctx)
}

// canRemoveDeadContainers reports whether a pod's dead containers can be removed: their results are recorded, and none restarts.
func canRemoveDeadContainers(pods *cache.Cache, uid types.UID) bool {
	r, known := pods.Get(uid)
	evicted := r.Record.Suspension != nil && r.Record.Suspension.Reason == podmanager.ReasonEvicted
	return known && (status.Terminal(r.Status.Phase) || evicted && !r.Observed.Live())
}

// loadConfigHashKey returns the secret key for hashContainerConfig.
func loadConfigHashKey(db *store.Store) convert.UsesKey {
	key, err := db.RandomKey("usesKey")
	if err != nil {
		klog.ErrorS(err, "Cannot load or store the hash key; after the agent restarts, restart-on-change misses containers created now")
	}
	return key
}

// defaultTracingEndpoint is the kubelet's default tracing endpoint.
const defaultTracingEndpoint = "localhost:4317"

// newTracer returns the configured tracer, or nil. There are no parent spans, so a rate of zero samples nothing.
func newTracer(c config.Configuration, node, version string) *telemetry.Tracer {
	if c.Tracing == nil {
		return nil
	}
	rate := c.Tracing.SamplingRatePerMillion
	if rate == nil || *rate == 0 {
		klog.InfoS("Tracing is disabled because tracing.samplingRatePerMillion is 0")
		return nil
	}
	endpoint := cmp.Or(c.Tracing.Endpoint, defaultTracingEndpoint)
	return telemetry.New(telemetry.Options{Endpoint: endpoint, PerMillion: *rate, Node: node, Version: version})
}
