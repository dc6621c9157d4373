package hotupgrade

import (
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// ContainerState is the observed state of one container.
type ContainerState struct {
	// RunsCurrentSpec means that the container was started from the current spec.
	RunsCurrentSpec bool
	// Exited means that the latest attempt has exited. A restart may be pending.
	Exited bool
	Ready  bool
	// Started is the start time of the attempt that Probed applies to.
	Started pod.Timestamp
	// Crashed means that the container's last exit was a crash.
	Crashed bool
	// Probe is the probe that verifies the handover of a hot upgrade. It is nil if the container has no probes.
	Probe *corev1.Probe
	// Probed holds the probe results of the container's latest attempt.
	Probed pod.ProbeResults
	// ConfigHash is the hash of the ConfigMap and Secret data that the container reads. It is set only for a container that
	// restarts when that data changes.
	ConfigHash string
	// ConfigOutdated means that the data has changed since the container started, so a restart would change ConfigHash.
	ConfigOutdated bool
	Restarts       int32
	ImageID        string
	// Problem is the error that keeps the container waiting, such as a failed pull. It is "" if there is no error.
	Problem string
	// UpdateBlocked means that the container's in-place update waits for the updates of other containers.
	UpdateBlocked bool
}

// healthy reports whether a container was started from its current spec and is ready.
func (c ContainerState) healthy() bool { return c.RunsCurrentSpec && c.Ready }

// run identifies the container's current run.
func (c ContainerState) run() pod.ContainerRun {
	if !c.RunsCurrentSpec || c.Exited {
		return pod.ContainerRun{NotRunning: true}
	}
	return pod.ContainerRun{Restarts: c.Restarts}
}

// handoverResult returns the container's result in the given round of the handover probe. A container without probes passes.
func (c ContainerState) handoverResult(round int32) pod.ProbeResult {
	switch {
	case c.Probe == nil:
		return pod.Passed
	case c.Probed.Round != round:
		return pod.NoResult
	}
	return c.Probed.Handover
}

// canProveTraffic reports whether a probe can show that the container has the traffic. That needs a ready container and a network
// probe, because an exec probe may pass without traffic.
func (c ContainerState) canProveTraffic() bool {
	hasNetworkProbe := c.Probe != nil && c.Probe.Exec == nil
	return c.Ready && hasNetworkProbe
}
