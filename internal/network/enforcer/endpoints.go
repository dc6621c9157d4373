package enforcer

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/network/policies"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// sighting says that a pod had some addresses at a time.
type sighting struct {
	pod *corev1.Pod
	ips []string
	at  time.Time
}

// sightingOf takes the addresses from the runtime, because a pod needs its rules for as long as it has a network. Before the first
// inspection, as while the runtime is down, the stored status stands in, and is older than any other sighting.
func sightingOf(r *podsync.Report) sighting {
	s := sighting{pod: r.Pod, at: r.Observed.TakenAt}
	for _, sandbox := range r.Observed.Sandboxes {
		if sandbox.NeedsStop(r.Record.Sandbox.Stopped) {
			s.ips = append(s.ips, sandbox.IPs...)
		}
	}
	// The runtime reports no address for a dead sandbox. The network lasts at least as long as the containers run. After that, the
	// recorded address may belong to another pod.
	if len(s.ips) == 0 && !r.Pod.Spec.HostNetwork && slices.ContainsFunc(r.Observed.Containers, pod.Container.Live) {
		s.ips = slices.Clone(r.Record.Sandbox.IPs)
	}
	if s.at.IsZero() && r.Status != nil && !status.Terminal(r.Status.Phase) && !r.Pod.Spec.HostNetwork {
		for _, ip := range r.Status.PodIPs {
			s.ips = append(s.ips, ip.IP)
		}
	}
	return s
}

// endpointsOf returns the endpoints in the order of their addresses. starts has the sightings of pods that were about to start a
// container. Addresses are reused, so each belongs to the pod that was seen with it last.
func endpointsOf(reports []*podsync.Report, starts map[types.UID]sighting) (out []policies.Endpoint) {
	sightings := maps.Collect(maps.All(starts))
	for _, r := range reports {
		s := sightingOf(r)
		if start, found := starts[r.Pod.UID]; found && start.at.After(s.at) {
			s.ips, s.at = start.ips, start.at
		}
		sightings[r.Pod.UID] = s
	}
	owners := map[netip.Addr]sighting{}
	for _, s := range sightings {
		for _, ip := range s.ips {
			address, err := netip.ParseAddr(ip)
			if owner, taken := owners[address]; err == nil && (!taken || s.at.After(owner.at)) {
				owners[address] = s
			}
		}
	}
	for _, address := range slices.SortedFunc(maps.Keys(owners), netip.Addr.Compare) {
		out = append(out, policies.Endpoint{Pod: owners[address].pod, Address: address})
	}
	return out
}
