package workerdeps

import (
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/host/hostnet"
	"nodelet.dev/nodelet/internal/node/volumecheck"
	"nodelet.dev/nodelet/internal/node/volumes"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime"
)

// DataChecker implements podworkers.DataChecker.
type DataChecker struct {
	Volumes *volumes.Manager
	Client  *runtime.Client
}

// FindChange checks the volumes of a container.
func (d DataChecker) FindChange(ctx context.Context, p *corev1.Pod, container string, since time.Time, listing pod.Listing) pod.DataChange {
	return volumecheck.FindChange(ctx, d.Volumes, p, container, since, listing)
}

// ListVolumes hashes the top directories of a container's lasting volumes.
func (d DataChecker) ListVolumes(ctx context.Context, p *corev1.Pod, container string) string {
	return volumecheck.ListVolumes(ctx, d.Volumes, p, container)
}

// CountConnections reads the TCP counters in the network namespace of a sandbox.
func (d DataChecker) CountConnections(ctx context.Context, sandboxID string) (counters pod.Connections, _ error) {
	pid, err := d.Client.SandboxPID(ctx, sandboxID)
	if err == nil {
		counters.Opened, counters.Segments, err = hostnet.TCPCounters(pid)
	}
	return counters, err
}
