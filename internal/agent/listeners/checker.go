// Package listeners finds the Services that refuse every connection, because none of their ready pods listens on a target port. It
// reads the pods' socket tables, and opens no connection.
package listeners

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/agent/problems"
	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/pod"
)

// ErrHidden means that a container's runtime does not show its sockets to the host.
var ErrHidden = errors.New("the sockets of the container are not visible")

// Checker checks Services. It belongs to one goroutine.
type Checker struct {
	// Services returns the node's Services with their pods, and RunningContainers the IDs of a pod's running containers.
	Services          func() []services.State
	RunningContainers func(uid types.UID) []string
	// Listeners returns the listening TCP sockets of the pod that has a container, or ErrHidden.
	Listeners func(ctx context.Context, containerID string) ([]netip.AddrPort, error)

	results map[types.NamespacedName]result
}

// result is the outcome of the last check of a Service.
type result struct {
	// checked identifies the containers and the target ports that were checked.
	checked string
	// isClosed means that no pod listens on a target port. listening then has the addresses on which the pods do listen.
	isClosed  bool
	listening []netip.AddrPort
}

// target is a ready pod of a Service.
type target struct {
	containerIDs []string
	ports        []uint16
	// mayHideSockets is set for a pod with a RuntimeClass, whose runtime may have its own network stack.
	mayHideSockets, hostNetwork bool
}

// Check returns the Services that refuse every connection. Once a Service has a listener, Check reads nothing for it until its
// containers or its target ports change.
func (c *Checker) Check(ctx context.Context) (closed []problems.ClosedService) {
	results := map[types.NamespacedName]result{}
	for _, s := range c.Services() {
		key, targets := pod.KeyOf(s.Service.Service), c.targetsOf(&s)
		if len(targets) == 0 {
			continue
		}
		last, checked := c.results[key], fmt.Sprint(targets)
		if last.checked != checked || last.isClosed {
			next, err := c.check(ctx, targets)
			if err == nil {
				last, last.checked = next, checked
			} else { // the last result stands until the next check
				klog.V(2).InfoS("Cannot list the sockets of a Service's pods", "service", key, "err", err)
			}
		}
		if results[key] = last; last.isClosed {
			closed = append(closed, problems.ClosedService{Service: s.Service.Service, Listening: last.listening})
		}
	}
	c.results = results
	return closed
}

// targetsOf returns the ready pods of a Service, or nil if the Service is not checked.
func (c *Checker) targetsOf(s *services.State) (targets []target) {
	if !s.HasRules() { // the clients of a headless Service choose the port
		return nil
	}
	for _, p := range s.SelectedPods {
		if !p.Ready || p.Terminating {
			continue
		}
		t := target{containerIDs: c.RunningContainers(p.UID), mayHideSockets: p.Spec.RuntimeClassName != nil, hostNetwork: p.Spec.HostNetwork}
		for i := range s.Spec.Ports {
			if port := &s.Spec.Ports[i]; port.Protocol == corev1.ProtocolTCP {
				t.ports = append(t.ports, services.TargetPort(p.Pod, port))
			}
		}
		if len(t.ports) == 0 || pod.FromCluster(p.Pod) {
			return nil
		}
		if len(t.containerIDs) > 0 {
			targets = append(targets, t)
		}
	}
	return targets
}

func (c *Checker) check(ctx context.Context, targets []target) (result, error) {
	var listening []netip.AddrPort
	for _, t := range targets {
		addresses, err := c.Listeners(ctx, t.containerIDs[0]) // the containers of a pod share their network namespace
		switch {
		case errors.Is(err, ErrHidden), err == nil && len(addresses) == 0 && t.mayHideSockets:
			return result{}, nil
		case err != nil:
			return result{}, err
		}
		for _, address := range addresses {
			isTarget := slices.Contains(t.ports, address.Port())
			if isTarget && !address.Addr().IsLoopback() {
				return result{}, nil
			}
			if isTarget || !t.hostNetwork { // most of the host's sockets belong to other programs
				listening = append(listening, address)
			}
		}
	}
	slices.SortFunc(listening, netip.AddrPort.Compare)
	return result{isClosed: true, listening: slices.Compact(listening)}, nil
}
