package housekeeping

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/backoff"
	"nodelet.dev/nodelet/internal/pod"
)

// Limits of the initial pod listing.
const (
	initialListTimeout        = 15 * time.Second
	maxConcurrentRuntimeCalls = 8
)

// ListRuntimePods returns the runtime's pods, retrying until it responds. It returns nil if ctx is done first.
func (h *Housekeeper) ListRuntimePods(ctx context.Context) map[types.UID]pod.Observation {
	for attempt := 1; ; attempt++ {
		err := h.Runtime.Connect(ctx)
		var pods map[types.UID]pod.Observation
		if err == nil {
			pods, err = h.inspectAll(ctx)
		}
		if err == nil {
			return pods
		}
		delay := backoff.Delay(attempt, 100*time.Millisecond, 5*time.Second)
		klog.V(2).InfoS("Cannot list the pods of the runtime at startup", "err", err, "retry", delay)
		if !host.Sleep(ctx, delay) {
			return nil
		}
	}
}

// inspectAll performs the initial relist: it lists all pods and queries their statuses for exit codes and addresses. A
// pod whose query times out is returned as stale, so that it blocks no other (INV-23); its worker queries it again.
func (h *Housekeeper) inspectAll(ctx context.Context) (out map[types.UID]pod.Observation, err error) {
	status, err := h.Runtime.Status(ctx)
	h.InitialListing.completedCalls.Add(1)
	defer func() { h.InitialListing.publish(out) }()
	if err != nil {
		return nil, err
	}
	listing, err := h.Runtime.List(ctx)
	if err != nil {
		return nil, err
	}
	h.InitialListing.completedCalls.Add(1)
	if len(listing.Foreign) > 0 {
		klog.InfoS("Ignoring sandboxes that belong to other runtime clients", "count", len(listing.Foreign))
	}
	h.clearNetworks(status, listing)
	ctx, cancel := context.WithTimeout(ctx, initialListTimeout)
	defer cancel()
	var all errgroup.Group
	all.SetLimit(maxConcurrentRuntimeCalls)
	var mu sync.Mutex // guards out while the inspections run
	out = map[types.UID]pod.Observation{}
	for uid, listed := range listing.Pods {
		all.Go(func() error {
			o, err := h.Runtime.InspectListed(ctx, listing, uid)
			if err != nil {
				klog.InfoS("Cannot inspect a pod at startup", "podUID", uid, "err", err)
				o = listed
				o.TakenAt = time.Time{} // marks the status as stale
			}
			h.InitialListing.completedCalls.Add(1)
			mu.Lock()
			defer mu.Unlock()
			out[uid] = o
			return nil
		})
	}
	return out, all.Wait()
}
