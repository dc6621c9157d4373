package agent

import (
	"context"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/cluster/registration"
)

// register maintains the Node object and its Lease until ctx is done.
func (m *membership) register(ctx context.Context, a api) error {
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
	return parts.Wait()
}

// hosts returns the addresses and names of the node, for its serving certificate.
func (m *membership) hosts() []string { return append(m.Facts.HostIPs, m.Facts.Name) }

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
func (m *membership) describe(ctx context.Context, a api) registration.Description {
	c := m.Current.Load()
	in := registration.Input{
		Facts: m.Facts, System: m.system(), MaxPods: c.MaxPods, Port: m.Started.Port,
		Pressures: a.Holding(), DeclaredFeatures: declaredFeatures(),
	}
	now, err := m.gauge.Runtime.Status(ctx)
	if err == nil {
		m.lastRuntime = now
		in.Images, err = m.gauge.Runtime.Images(ctx)
	}
	if err != nil { // the checks below mark the node not ready
		klog.V(3).InfoS("Cannot tell the cluster all of the container runtime", "err", err)
	}
	in.Runtime = m.lastRuntime
	for _, check := range a.Checks(ctx) {
		// A late source, or a runtime failure that affects one pod, does not prevent other pods from running.
		if check.Err != nil && check.Name != "sources" && check.Name != "pods" {
			in.Problems = append(in.Problems, check.Err.Error())
		}
	}
	if why := a.Suspended(); why != "" && len(in.Problems) == 0 { // so that no pods are scheduled here
		in.Problems = append(in.Problems, why)
	}
	return registration.Description{Labels: c.NodeLabels, Status: registration.Status(in)}
}
