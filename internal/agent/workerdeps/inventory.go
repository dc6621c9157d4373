package workerdeps

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/pod"
)

// Bounds of the first look at what the runtime has.
const (
	inventoryTimeout     = 15 * time.Second
	inventoryInspections = 8
)

// Inventory lists the runtime once, as soon as that is possible. The result is nil when ctx ended
// first.
func (r *Runtime) Inventory(ctx context.Context) map[types.UID]pod.Observation {
	wait := 100 * time.Millisecond
	for {
		err := r.Client.Connect(ctx)
		var pods map[types.UID]pod.Observation
		if err == nil {
			pods, err = r.inspectAll(ctx)
		}
		if err == nil {
			return pods
		}
		klog.V(2).InfoS("Cannot take the inventory of the runtime", "err", err, "retry", wait)
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(wait):
		}
		wait = min(2*wait, 5*time.Second)
	}
}

// inspectAll lists all pods and inspects them, some at a time: states come from
// a listing, ends and addresses from inspections. Of a pod that cannot be
// inspected in time only the identity is believed, so that it holds up nobody
// else (INV-23); its worker looks for itself.
func (r *Runtime) inspectAll(ctx context.Context) (map[types.UID]pod.Observation, error) {
	listing, err := r.Client.List(ctx)
	if err != nil {
		return nil, err
	}
	if len(listing.Foreign) > 0 {
		klog.InfoS("The runtime runs sandboxes of others, which are left alone", "count", len(listing.Foreign))
	}
	if err := r.clearNetworks(ctx, listing); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, inventoryTimeout)
	defer cancel()
	var all errgroup.Group
	all.SetLimit(inventoryInspections)
	var mu sync.Mutex // guards out while the inspections run
	out := map[types.UID]pod.Observation{}
	for uid, listed := range listing.Pods {
		all.Go(func() error {
			o, err := r.Client.Inspect(ctx, uid)
			if err != nil {
				klog.InfoS("Cannot inspect a pod for the inventory", "podUID", uid, "err", err)
				o = listed
				o.TakenAt = time.Time{} // older than anything
			}
			mu.Lock()
			defer mu.Unlock()
			out[uid] = o
			return nil
		})
	}
	return out, all.Wait()
}
