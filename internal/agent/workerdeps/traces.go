package workerdeps

import (
	"context"

	"nodelet.dev/nodelet/internal/host/hostnet"
	"nodelet.dev/nodelet/internal/node/volumes"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime"
)

// Traces implements podworkers.Traces. The embedded manager searches the volumes.
type Traces struct {
	*volumes.Manager
	Client *runtime.Client
}

// CountConnections reads the TCP counters in the network namespace of a sandbox.
func (t Traces) CountConnections(ctx context.Context, sandboxID string) (counters pod.Connections, _ error) {
	pid, err := t.Client.SandboxPID(ctx, sandboxID)
	if err == nil {
		counters.Opened, counters.Segments, err = hostnet.TCPCounters(pid)
	}
	return counters, err
}
