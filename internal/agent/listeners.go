package agent

import (
	"context"
	"net/netip"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/agent/listeners"
	"nodelet.dev/nodelet/internal/host/hostnet"
)

func (c *components) newListenerWatcher(overrides hostOverrides) *listeners.Watcher {
	o := listeners.WatcherOptions{
		Pods: c.Pods, Listeners: c.listenersOf, TargetPorts: c.Services.TCPTargetPorts, HasService: c.Services.SendsTo,
		SyncServices: c.Services.Wake, Now: c.Now,
	}
	if overrides.listeners != nil {
		o.Listeners = overrides.listeners
	}
	return listeners.NewWatcher(o)
}

// runningContainers is [listeners.Checker.RunningContainers].
func (c *components) runningContainers(uid types.UID) []string {
	report, _ := c.Pods.Get(uid)
	return listeners.RunningContainers(report.Observed)
}

// listenersOf is a [listeners.Reader].
func (c *components) listenersOf(ctx context.Context, containerID string) ([]netip.AddrPort, error) {
	pid, err := c.Client.ContainerPID(ctx, containerID)
	switch {
	case err != nil:
		return nil, err
	case pid == 0:
		return nil, listeners.ErrHidden
	}
	return hostnet.TCPListeners(pid)
}
