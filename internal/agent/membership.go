package agent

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
	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/cluster"
	"nodelet.dev/nodelet/internal/cluster/certificates"
	"nodelet.dev/nodelet/internal/cluster/registration"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/node/stats"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime"
)

// membership connects the node to a cluster. On a standalone node, source is nil and it does nothing.
type membership struct {
	shared
	gauge    *stats.Machine
	source   *cluster.Source
	reporter *cluster.Reporter
	// connected is closed once client is set. A new node first waits for its certificate.
	connected chan struct{}
	client    *kubeclient.Client
	// lastRuntime is the last known runtime status. Only describe uses it.
	lastRuntime runtime.Status
	// clientDir holds the client certificate; "" if it cannot be renewed.
	clientDir string
}

// newMembership returns the configured membership. Nothing is sent before Run.
func newMembership(r shared, gauge *stats.Machine) *membership {
	m := &membership{shared: r, gauge: gauge}
	if r.Started.Joins() {
		m.source, m.connected = cluster.NewSource(r.Facts.Name), make(chan struct{})
		m.reporter = cluster.NewReporter(m.source, func() bool { return r.Pods.Sources().Complete() })
		r.Pods.Follow(m.reporter.Put)
	}
	return m
}

// Source describes the cluster source for status output. joins is false on a standalone node.
func (m *membership) Source() (shown introspection.Source, joins bool) {
	if m.source == nil {
		return shown, false
	}
	return introspection.Source{Name: pod.ClusterSource, Origin: m.Started.Kubeconfig, Problems: m.source.Problems}, true
}

// RunSource delivers the pods bound to this node until ctx is done.
func (m *membership) RunSource(ctx context.Context, out chan<- objects.Set) error {
	select {
	case <-ctx.Done():
		return nil
	case <-m.connected:
		return m.source.Run(ctx, m.client, out)
	}
}

// Deleted reports that a pod has been removed from the node.
func (m *membership) Deleted(p *corev1.Pod) {
	if m.source != nil {
		m.reporter.Deleted(p)
	}
}

// Forget stops reporting the status of a pod.
func (m *membership) Forget(uid types.UID) {
	if m.source != nil {
		m.reporter.Forget(uid)
	}
}

// connect retries until the node has credentials and a client. It returns false if ctx is done first.
func (m *membership) connect(ctx context.Context) bool {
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
		if !host.Sleep(ctx, connectAgain) {
			return false
		}
	}
}

// connectAgain is the delay between attempts to join.
const connectAgain = 5 * time.Second

// system returns the names and versions of the machine and its software.
func (m *membership) system() corev1.NodeSystemInfo {
	return registration.SystemInfo("/", m.Facts, m.Version)
}

// certificateDir returns the directory of the certificates that the cluster issued to the node.
func (m *membership) certificateDir() string { return filepath.Join(m.Started.RootDirectory, "pki") }

// Run reports status and events to the cluster and serves the kubelet API until ctx is done.
func (m *membership) Run(ctx context.Context, a api) error {
	if m.source == nil || !m.connect(ctx) {
		return nil
	}
	c := m.Started
	parts, ctx := errgroup.WithContext(ctx)
	parts.Go(func() error { return m.register(ctx, a) })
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

// metaEvents is the store key for the revision of the last event sent to the cluster.
const metaEvents = "clusterEvents"

// sentEvents returns the revision of the last event sent to the cluster.
func (m *membership) sentEvents() uint64 {
	text, err := m.Store.Meta(metaEvents)
	if err != nil {
		klog.ErrorS(err, "Cannot load which events the cluster has")
	}
	sent, err := strconv.ParseUint(string(text), 10, 64)
	if _, newest, _ := m.Events.Since(math.MaxUint64); err != nil || sent > newest {
		return 0 // the revision does not belong to this event log
	}
	return sent
}

func (m *membership) saveSentEvents(revision uint64) {
	if err := m.Store.Soon().PutMeta(metaEvents, []byte(strconv.FormatUint(revision, 10))); err != nil {
		klog.ErrorS(err, "Cannot store which events the cluster has")
	}
}
