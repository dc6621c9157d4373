package listeners

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/agent/problems"
	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/pod"
)

// Checker checks Services. It belongs to one goroutine.
type Checker struct {
	// Services returns the node's Services with their pods, and RunningContainers the IDs of a pod's running containers.
	Services          func() []services.State
	RunningContainers func(uid types.UID) []string
	Listeners         Reader
	// Watcher learns of the pods that listen. It may be nil.
	Watcher *Watcher

	results map[types.NamespacedName]result
}

// result is the outcome of the last check of a Service.
type result struct {
	// checked has the containers and the target ports that were checked.
	checked []target
	// isClosed means that no pod listens on a target port. listening then has the addresses on which the pods do listen.
	isClosed  bool
	listening []netip.AddrPort
}

// Check returns the Services that refuse every connection. Once a Service has a listener, Check reads nothing for it until its
// containers or its target ports change.
func (c *Checker) Check(ctx context.Context) (closed []problems.ClosedService) {
	results := make(map[types.NamespacedName]result, len(c.results))
	for _, s := range c.Services() {
		key, targets := pod.KeyOf(s.Service.Service), c.targetsOf(&s)
		if len(targets) == 0 {
			continue
		}
		last := c.results[key]
		if !slices.EqualFunc(last.checked, targets, target.equal) || last.isClosed {
			next, err := c.check(ctx, targets)
			if err == nil {
				last, last.checked = next, targets
			} else { // the last result stands until the next check
				klog.V(2).InfoS("Cannot list the sockets of a Service's pods", "service", key, "err", err)
			}
		}
		results[key] = last
		if last.isClosed {
			closed = append(closed, problems.ClosedService{Service: s.Service.Service, Listening: last.listening, CheckedAt: time.Now()})
		}
	}
	c.results = results
	return closed
}

// ForgetListeners makes the next Check read every Service, because a program can close its port and keep running.
func (c *Checker) ForgetListeners() {
	maps.DeleteFunc(c.results, func(_ types.NamespacedName, r result) bool { return !r.isClosed })
}

// targetsOf returns the ready pods of a Service, or nil if the Service is not checked.
func (c *Checker) targetsOf(s *services.State) (targets []target) {
	for _, p := range s.SelectedPods {
		if !p.Ready || p.Terminating {
			continue
		}
		t := newTarget(p.Pod, c.RunningContainers(p.UID), s.TCPTargetPorts(p.Pod))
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
		addresses, err := c.Listeners.read(ctx, t)
		switch {
		case errors.Is(err, ErrHidden):
			return result{}, nil
		case err != nil:
			return result{}, err
		case t.isOpen(addresses):
			if c.Watcher != nil {
				c.Watcher.recordOpen(t, addresses)
			}
			return result{}, nil
		}
		listening = append(listening, t.ownSockets(addresses)...)
	}
	slices.SortFunc(listening, netip.AddrPort.Compare)
	return result{isClosed: true, listening: slices.Compact(listening)}, nil
}
