package agent

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/host"
)

// watchAddresses passes each change of the node's IPs to the components that act on it, until ctx is done.
func (a *Agent) watchAddresses(ctx context.Context, known []string) error {
	r := a.components
	changed := r.Network.NotifyAddresses(make(chan struct{}, 1))
	for reported := []netip.Prefix(nil); ; {
		conflicts := r.Network.Addresses().Conflicts
		for _, p := range conflicts {
			if !slices.Contains(reported, p) {
				r.Events.Node(corev1.EventTypeWarning, "NetworkConflict", fmt.Sprintf("The container network %s overlaps another network of "+
					"this machine, so their addresses cannot reach each other; choose another subnet, for pods in the CNI configuration", p))
			}
		}
		reported = conflicts
		if ips := r.Network.NodeIPs(); !slices.Equal(ips, known) {
			r.Client.SetHostIPs(ips)
			r.Events.Node(corev1.EventTypeNormal, "NodeAddressChanged",
				fmt.Sprintf("The node's address changed from %s to %s", strings.Join(known, ","), strings.Join(ips, ",")))
			known = ips
			host.Notify(r.NodeChanged)
			_ = a.loop.call(ctx, func() error { // fails only at shutdown
				a.loop.workers.Resync()
				return nil
			})
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
	}
}
