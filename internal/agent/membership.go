package agent

import (
	"context"
	"errors"
	"math"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/agent/introspection"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/cluster"
	"nodelet.dev/nodelet/internal/cluster/certificates"
	"nodelet.dev/nodelet/internal/cluster/registration"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/node/stats"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/telemetry/metrics"
	"nodelet.dev/nodelet/runtime"
)

// clusterMembership connects the node to a cluster. On a standalone node, source is nil and it does nothing.
type clusterMembership struct {
	commonDeps
	statsSource *stats.Machine
	source      *cluster.Source
	reporter    *cluster.Reporter
	// connected is closed once client is set. A new node first waits for its certificate.
	connected chan struct{}
	client    *kubeclient.Client
	// lastRuntime is the last known runtime status. Only describe uses it.
	lastRuntime runtime.Status
	readiness   nodeReadiness
	version     *registration.Version // set before the Node is registered
}

// newMembership returns the configured membership. Nothing is sent before Run.
func newMembership(deps commonDeps, statsSource *stats.Machine) *clusterMembership {
	m := &clusterMembership{commonDeps: deps, statsSource: statsSource}
	if deps.StartupConfig.JoinsCluster() {
		m.source, m.connected = cluster.NewSource(deps.NodeInfo.Name), make(chan struct{})
		m.reporter = cluster.NewReporter(m.source, func() bool { return deps.Pods.Sources().Complete() })
		deps.Pods.OnUpdate(m.reporter.Put)
	}
	return m
}

// Source describes the cluster source for status output. joins is false on a standalone node.
func (m *clusterMembership) Source() (source introspection.Source, joins bool) {
	if m.source == nil {
		return source, false
	}
	return introspection.Source{Name: pod.ClusterSource, Origin: m.StartupConfig.Kubeconfig, Problems: m.source.Problems}, true
}

// RunSource delivers the pods bound to this node until ctx is done.
func (m *clusterMembership) RunSource(ctx context.Context, out chan<- objects.Set) error {
	select {
	case <-ctx.Done():
		return nil
	case <-m.connected:
		return m.source.Run(ctx, m.client, out)
	}
}

// Deleted reports that a pod has been removed from the node.
func (m *clusterMembership) Deleted(p *corev1.Pod) {
	if m.source != nil {
		m.reporter.ReportDeleted(p)
	}
}

// Forget stops reporting the status of a pod.
func (m *clusterMembership) Forget(uid types.UID) {
	if m.source != nil {
		m.reporter.Forget(uid)
	}
}

// credentials returns how the node authenticates to its cluster.
func credentials(c *config.Configuration, node string) certificates.Credentials {
	return certificates.Credentials{
		Kubeconfig: c.Kubeconfig, Bootstrap: c.BootstrapKubeconfig, Dir: c.CertDir(), Node: node, Rotate: c.RotateCertificates,
	}
}

// connect retries until the node has credentials and a client. It returns nil if ctx is done first.
func (m *clusterMembership) connect(ctx context.Context) *certificates.Connection {
	report := m.newErrorReporter("Cannot join the cluster")
	for {
		conn, err := credentials(&m.StartupConfig, m.NodeInfo.Name).Connect(ctx)
		if err == nil {
			m.client, err = kubeclient.New(conn.Config(), "nodelet/"+m.Version)
		}
		if err == nil {
			return conn
		}
		if ctx.Err() == nil {
			report(err)
		}
		if !host.Sleep(ctx, joinRetryPeriod) {
			return nil
		}
	}
}

// joinRetryPeriod is the delay between attempts to join.
const joinRetryPeriod = 5 * time.Second

// newErrorReporter returns a function that records an error unless it equals the previous one.
func (m *clusterMembership) newErrorReporter(message string) func(error) {
	return host.OnNewError(func(err error) {
		klog.ErrorS(err, message+"; trying again")
		m.Events.Node(corev1.EventTypeWarning, "ClusterUnavailable", message+": "+err.Error())
	})
}

// systemInfo returns the names and versions of the machine and its software.
func (m *clusterMembership) systemInfo() corev1.NodeSystemInfo {
	return registration.SystemInfo("/", m.NodeInfo, m.version.String())
}

// Run reports status and events to the cluster and serves the kubelet API until ctx is done.
func (m *clusterMembership) Run(ctx context.Context, a api) error {
	if m.source == nil {
		return nil
	}
	conn := m.connect(ctx)
	if conn == nil {
		return nil
	}
	if conn.Cluster().Differs(storedCluster(m.Store)) {
		return errors.New("the node has joined another cluster; exiting so that the next start discards the state of the previous one")
	}
	storeCluster(m.Store, conn.Cluster())
	m.version = registration.LoadVersion(ctx, m.StartupConfig.RootDirectory, m.Version)
	close(m.connected)
	m.CSI.storage.Connect(m.client)
	tasks, ctx := errgroup.WithContext(ctx)
	tasks.Go(func() error { return conn.Run(ctx, m.newErrorReporter("Cannot reload the node's credentials")) })
	tasks.Go(func() error {
		refreshed := m.version.Refresh(ctx, m.client.Core) // first, so that the Node is created with the right version
		tasks.Go(func() error { m.version.Run(ctx, m.client.Core, refreshed); return nil })
		return m.register(ctx, a)
	})
	tasks.Go(func() error { return m.serve(ctx, a) })
	tasks.Go(func() error { return m.reporter.Run(ctx, m.client, m.Events, m.lastSentRevision(), m.saveSentRevision) })
	tasks.Go(func() error { m.rotateClientCertificate(ctx, conn.Renewable()); return nil })
	return tasks.Wait()
}

// rotateClientCertificate renews the client certificate, which may be nil, if that is configured.
func (m *clusterMembership) rotateClientCertificate(ctx context.Context, cert *certificates.Certificate) {
	switch {
	case !m.StartupConfig.RotateCertificates:
	case cert == nil:
		m.Events.Node(corev1.EventTypeWarning, "CertificateNotRotated", "rotateCertificates has no effect: kubeconfig "+
			m.StartupConfig.Kubeconfig+" has no client certificate of user system:node:"+m.NodeInfo.Name)
	default:
		m.Metrics.WatchCertificate(metrics.CertificateClient, cert.NotAfter)
		cert.OnRenewalFailure = func() { m.Metrics.CertificateRenewalFailed(metrics.CertificateClient) }
		cert.Run(ctx, m.client.Certificates)
	}
}

// sentEventRevisionKey is the store key for the revision of the last event sent to the cluster.
const sentEventRevisionKey store.Value[uint64] = "clusterEvents"

// lastSentRevision returns the revision of the last event sent to the cluster.
func (m *clusterMembership) lastSentRevision() uint64 {
	sent, err := sentEventRevisionKey.Load(m.Store)
	if err != nil {
		klog.ErrorS(err, "Cannot determine the last event sent to the cluster; resending all events")
	}
	if _, newest, _ := m.Events.Since(math.MaxUint64); sent > newest {
		return 0 // the revision does not belong to this event log
	}
	return sent
}

func (m *clusterMembership) saveSentRevision(revision uint64) {
	if err := sentEventRevisionKey.Save(m.Store.Async(), revision); err != nil {
		klog.ErrorS(err, "Cannot store the revision of the last event sent to the cluster")
	}
}
