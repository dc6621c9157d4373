package agent

import (
	"context"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/cluster/registration"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/telemetry/events"
	"nodelet.dev/nodelet/runtime"
)

// register maintains the Node object and its Lease until ctx is done.
func (m *clusterMembership) register(ctx context.Context, a api) error {
	c := m.StartupConfig
	describe := func(ctx context.Context) registration.Description { return m.describe(ctx, a) }
	network := podNetwork{runtime: a.client, events: m.Events}
	labels := labelForwarder{loop: a.loop}
	return registration.New(registration.Options{
		Client: m.client, Events: m.Events, Name: m.NodeInfo.Name, Taints: taints(c.RegisterWithTaints), ProviderID: c.ProviderID,
		AwaitNode: config.IsOff(c.RegisterNode), ExternalCloud: c.CloudProvider == config.CloudExternal, NodeIPs: c.NodeIPs(),
		LeaseSeconds: c.NodeLeaseDurationSeconds, ReportPeriod: c.NodeStatusReportFrequency.Duration, Describe: describe,
		Changed: m.NodeChanged, Flush: m.CSI.storage.Flush,
		Inherit: func(node *corev1.Node) { m.readiness.inherit(node, m.NodeInfo.BootID) },
		Observe: func(ctx context.Context, node *corev1.Node) {
			m.reporter.SetNode(node)
			m.CSI.storage.SetNode(node)
			if c.RunsAsKubelet() {
				labels.update(ctx, node.Labels)
			}
			network.update(ctx, node.Spec.PodCIDRs)
		},
	}).Run(ctx)
}

// podNetwork passes the Node's pod CIDRs to the runtime.
type podNetwork struct {
	runtime *runtime.Client
	events  *events.Log
	applied []string
	failing bool
}

// update calls the runtime if the CIDRs have changed or the last call failed.
func (n *podNetwork) update(ctx context.Context, cidrs []string) {
	if len(cidrs) == 0 || slices.Equal(cidrs, n.applied) {
		return
	}
	err := n.runtime.SetPodCIDRs(ctx, cidrs)
	if err == nil {
		n.applied = cidrs
	} else if !n.failing && pod.ClassOf(err) != pod.ClassCancelled {
		n.events.Node(corev1.EventTypeWarning, "PodCIDRUpdateFailed", err.Error())
	}
	n.failing = err != nil
}

// ReportPending reports why a cluster pod has not started.
func (m *clusterMembership) ReportPending(p *corev1.Pod, why pod.Wait) {
	if m.source != nil {
		m.reporter.ReportPending(p, why)
	}
}

// certificateHosts returns the addresses and names of the node, for its serving certificate. The API server connects to those in the
// Node object, which a cloud provider may have set.
func (m *clusterMembership) certificateHosts() (out []string) {
	node := m.reporter.Node()
	switch {
	case node == nil && m.StartupConfig.CloudProvider == config.CloudExternal:
		return nil
	case node == nil:
		return append(slices.Clone(m.Network.NodeIPs()), m.NodeInfo.Name)
	}
	for _, a := range node.Status.Addresses {
		out = append(out, a.Address)
	}
	return out
}

// declaredFeatures lists the supported Kubernetes feature gates that pods may require of a node.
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

// describe returns the labels and status of the Node object.
func (m *clusterMembership) describe(ctx context.Context, a api) registration.Description {
	c := m.Current.Load()
	in := registration.Input{
		NodeInfo: a.NodeInfoWithDevices(), HostIPs: m.Network.NodeIPs(), System: m.systemInfo(), MaxPods: c.MaxPods, Port: m.StartupConfig.Port,
		Pressures: a.Pressures(), DeclaredFeatures: declaredFeatures(),
	}
	began := time.Now()
	now, err := m.statsSource.Runtime.Status(ctx)
	if err == nil {
		m.lastRuntime = now
		in.Images, err = m.statsSource.Runtime.Images(ctx)
	}
	if err != nil { // the checks below decide whether the node is ready
		klog.V(3).InfoS("Cannot query the container runtime for the node status", "err", err)
	}
	in.Runtime = m.lastRuntime
	in.Problems = m.readiness.problems(ctx, a, began)
	in.VolumesInUse = m.CSI.manager.InUse()
	return registration.Description{
		Labels: c.NodeLabels, Status: registration.Status(in), Drivers: m.CSI.manager.Drivers(), Expires: m.readiness.graceEnd(),
	}
}
