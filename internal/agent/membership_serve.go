package agent

import (
	"context"

	"nodelet.dev/nodelet/internal/cluster/certificates"
	"nodelet.dev/nodelet/internal/server/kubeletapi"
	"nodelet.dev/nodelet/internal/telemetry/metrics"
)

// serve serves the kubelet API.
func (m *clusterMembership) serve(ctx context.Context, a api) error {
	usage, err := m.statsSource.NewProvider(m.NodeInfo.Name)
	if err != nil {
		return err
	}
	m.watchMetrics(ctx, usage)
	o := kubeletapi.Options{
		Config: m.Current, NodeInfo: m.NodeInfo, Agent: mirroredAPI{a}, IsBoundToNode: m.source.HasPod, Cluster: m.client, Events: m.Events,
		Stats:   usage,
		HostIPs: m.Network.NodeIPs,
	}
	if !m.StartupConfig.ServerTLSBootstrap || m.StartupConfig.TLSCertFile != "" {
		return kubeletapi.Run(ctx, o)
	}
	cert := certificates.NewServing(m.StartupConfig.CertDir(), m.NodeInfo.Name, m.certificateHosts)
	o.GetCertificate = cert.GetCertificate
	m.Metrics.WatchCertificate(metrics.CertificateServer, cert.NotAfter)
	cert.OnRenewalFailure = func() { m.Metrics.CertificateRenewalFailed(metrics.CertificateServer) }
	renewal := make(chan struct{})
	go func() { cert.Run(ctx, m.client.Certificates); close(renewal) }()
	defer func() { <-renewal }()
	return kubeletapi.Run(ctx, o)
}
