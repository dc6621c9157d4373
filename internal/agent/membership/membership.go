package membership

import (
	"context"
	"math"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/agent/introspection"
	"nodelet.dev/nodelet/internal/agent/workerdeps"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/cluster"
	"nodelet.dev/nodelet/internal/cluster/certificates"
	"nodelet.dev/nodelet/internal/cluster/registration"
	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/internal/node/stats"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/server"
	"nodelet.dev/nodelet/internal/server/kubeletapi"
	"nodelet.dev/nodelet/runtime"
)

// Membership is what a node of a cluster has beside one on its own, which has none of it: source is nil.
type Membership struct {
	*workerdeps.Runtime
	source   *cluster.Source
	reporter *cluster.Reporter
	// connected is closed when client is there. A new node has to wait for its certificate.
	connected chan struct{}
	client    *kubeclient.Client
	// lastRuntime is what the container runtime last said of itself. It belongs to the goroutine that describes the node.
	lastRuntime runtime.Status
	// clientDir is where its certificate is, "" for one that cannot be renewed.
	clientDir string
}

// New returns the membership that the configuration asks for. Nothing is sent before Run.
func New(r *workerdeps.Runtime) *Membership {
	m := &Membership{Runtime: r}
	if r.Started.Joins() {
		m.source, m.connected = cluster.NewSource(r.Facts.Name), make(chan struct{})
		m.reporter = cluster.NewReporter(m.source, func() bool { return r.Pods.Sources().Complete() })
		r.Pods.Follow(m.reporter.Put)
	}
	return m
}

// declaredFeatures are the feature gates of Kubernetes that pods may need of a node, and that this one has.
func declaredFeatures() []string {
	return []string{
		"InPlacePodLevelResourcesVerticalScaling", "InPlacePodVerticalScalingInitContainers", "RestartAllContainersOnContainerExits",
	}
}

func taints(list []config.Taint) (out []corev1.Taint) {
	for _, t := range list {
		out = append(out, corev1.Taint{Key: t.Key, Value: t.Value, Effect: corev1.TaintEffect(t.Effect)})
	}
	return out
}

// describe returns what the cluster is to know of the node.
func (m *Membership) describe(ctx context.Context, a Agent) registration.Description {
	c := m.Current.Load()
	in := registration.Input{
		Facts: m.Facts, System: registration.SystemInfo("/", m.Facts, m.Version), MaxPods: c.MaxPods, Port: m.Started.Port,
		Pressures: a.Holding(), DeclaredFeatures: declaredFeatures(),
	}
	now, err := m.Client.Status(ctx)
	if err == nil {
		m.lastRuntime = now
		in.Images, err = m.Client.Images(ctx)
	}
	if err != nil { // which makes the node not ready
		klog.V(3).InfoS("Cannot tell the cluster all of the container runtime", "err", err)
	}
	in.Runtime = m.lastRuntime
	for _, check := range a.Checks(ctx) {
		// That a source is late, or that the runtime has trouble with one pod, keeps no other pod from running.
		if check.Err != nil && check.Name != "sources" && check.Name != "pods" {
			in.Problems = append(in.Problems, check.Err.Error())
		}
	}
	if why := a.Suspended(); why != "" && len(in.Problems) == 0 { // so that the cluster sends no pods
		in.Problems = append(in.Problems, why)
	}
	return registration.Description{Labels: c.NodeLabels, Status: registration.Status(in)}
}

// Source returns the source of the cluster's pods, as the server shows it, and whether there is one.
func (m *Membership) Source() (shown introspection.Source, joins bool) {
	if m.source == nil {
		return shown, false
	}
	return introspection.Source{Name: pod.ClusterSource, Origin: m.Started.Kubeconfig, Problems: m.source.Problems}, true
}

// RunSource delivers the pods that the cluster has for this node, until ctx ends.
func (m *Membership) RunSource(ctx context.Context, out chan<- objects.Set) error {
	select {
	case <-ctx.Done():
		return nil
	case <-m.connected:
		return m.source.Run(ctx, m.client, out)
	}
}

// Deleted tells the cluster that nothing is left of a pod.
func (m *Membership) Deleted(p *corev1.Pod) {
	if m.source != nil {
		m.reporter.Deleted(p)
	}
}

// Forget tells the cluster that the agent has no pod of that UID any more.
func (m *Membership) Forget(uid types.UID) {
	if m.source != nil {
		m.reporter.Forget(uid)
	}
}

// connect waits until the node has what it takes to speak to its cluster, and returns false if ctx ends first. What is
// missing may come, so it is tried again.
func (m *Membership) connect(ctx context.Context) bool {
	c, told := m.Started, ""
	for {
		err := certificates.Bootstrap(ctx, c.Kubeconfig, c.BootstrapKubeconfig, m.certificateDir(), m.Facts.Name)
		var access *rest.Config
		if err == nil {
			access, err = kubeclient.Load(c.Kubeconfig)
		}
		if err == nil {
			m.client, err = kubeclient.New(access, "nodelet/"+m.Version)
		}
		if err == nil {
			m.clientDir = certificates.ClientDir(access)
			close(m.connected)
			return true
		}
		if ctx.Err() == nil && err.Error() != told {
			told = err.Error()
			klog.ErrorS(err, "Cannot join the cluster; trying again")
			m.Events.Node(corev1.EventTypeWarning, "ClusterUnavailable", "Cannot join the cluster: "+told)
		}
		select {
		case <-ctx.Done():
			return false
		case <-time.After(connectAgain):
		}
	}
}

// connectAgain is how soon it is tried again to join a cluster.
const connectAgain = 5 * time.Second

// certificateDir is where the certificates are that the cluster signed for the node.
func (m *Membership) certificateDir() string { return filepath.Join(m.Started.RootDirectory, "pki") }

// Agent is what the API of the node serves, and what the cluster is told of the node.
type Agent interface {
	server.Agent
	// Holding returns the conditions of the node that hold.
	Holding() []eviction.Pressure
	// Suspended returns why no pod is to run, "" when they are.
	Suspended() string
}

// Run keeps the cluster informed, and serves the API of the node, until ctx ends.
func (m *Membership) Run(ctx context.Context, a Agent) error {
	if m.source == nil || !m.connect(ctx) {
		return nil
	}
	c := m.Started
	describe := func(ctx context.Context) registration.Description { return m.describe(ctx, a) }
	node := registration.New(registration.Options{
		Client: m.client, Events: m.Events, Name: m.Facts.Name, Taints: taints(c.RegisterWithTaints), ProviderID: c.ProviderID,
		LeaseSeconds: c.NodeLeaseDurationSeconds, ReportEvery: c.NodeStatusReportFrequency.Duration, Describe: describe,
	})
	parts, ctx := errgroup.WithContext(ctx)
	parts.Go(func() error { return node.Run(ctx) })
	parts.Go(func() error {
		select {
		case <-ctx.Done():
		case <-node.Registered():
			m.reporter.SetNode(node.Node())
		}
		return nil
	})
	parts.Go(func() error { return m.serve(ctx, a) })
	parts.Go(func() error { return m.reporter.Run(ctx, m.client, m.Events, m.sentEvents(), m.saveSentEvents) })
	switch {
	case !c.RotateCertificates:
	case m.clientDir == "":
		klog.InfoS("rotateCertificates has no effect: the kubeconfig names no certificate that nodelet or a kubelet got from the cluster",
			"kubeconfig", c.Kubeconfig)
	default:
		parts.Go(func() error {
			certificates.NewClient(m.clientDir, m.Facts.Name).Run(ctx, m.client.Certificates)
			return nil
		})
	}
	return parts.Wait()
}

// serve serves the API of the node.
func (m *Membership) serve(ctx context.Context, a server.Agent) error {
	usage, err := stats.New(stats.Options{Node: m.Facts.Name, Runtime: m.Client, Cgroups: m.Cgroups, Gauge: &stats.Machine{
		Root: m.Started.RootDirectory, LogsDir: m.Started.PodLogsDir, MemoryBytes: m.Facts.MemoryBytes,
		Runtime: m.Client, Cgroups: m.Cgroups, Volumes: m.Volumes,
	}})
	if err != nil {
		return err
	}
	o := kubeletapi.Options{Config: m.Current, Facts: m.Facts, Agent: a, Cluster: m.client, Events: m.Events, Stats: usage}
	if !m.Started.ServerTLSBootstrap || m.Started.TLSCertFile != "" {
		return kubeletapi.Run(ctx, o)
	}
	cert := certificates.NewServing(m.certificateDir(), m.Facts.Name, func() []string { return append(m.Facts.HostIPs, m.Facts.Name) })
	o.GetCertificate = cert.GetCertificate
	renewal := make(chan struct{})
	go func() { cert.Run(ctx, m.client.Certificates); close(renewal) }()
	defer func() { <-renewal }()
	return kubeletapi.Run(ctx, o)
}

// metaEvents is the name of the revision of the newest event that the cluster has.
const metaEvents = "clusterEvents"

// sentEvents returns up to which revision the cluster has the events of the node.
func (m *Membership) sentEvents() uint64 {
	text, err := m.Store.Meta(metaEvents)
	if err != nil {
		klog.ErrorS(err, "Cannot load which events the cluster has")
	}
	sent, err := strconv.ParseUint(string(text), 10, 64)
	if _, newest, _ := m.Events.Since(math.MaxUint64); err != nil || sent > newest {
		return 0 // the log is another one
	}
	return sent
}

func (m *Membership) saveSentEvents(revision uint64) {
	if err := m.Store.Soon().PutMeta(metaEvents, []byte(strconv.FormatUint(revision, 10))); err != nil {
		klog.ErrorS(err, "Cannot store which events the cluster has")
	}
}
