package housekeeping

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/backoff"
	"nodelet.dev/nodelet/internal/node/gc"
	"nodelet.dev/nodelet/runtime"
)

const (
	// networksReleasedKey holds the ID of the boot in which all networks of earlier boots were released.
	networksReleasedKey = "networksReleased"
	// releaseRetryMax caps the back-off after failures.
	releaseRetryMax = 10 * time.Minute
)

// clearNetworks removes damaged files of earlier boots, which make CNI DEL fail, and then passes the
// sandboxes of those boots to ReleaseNetworks.
func (h *Housekeeper) clearNetworks(status runtime.Status, listing runtime.Listing) {
	state := gc.NetworkStateOf(listing.Pods, listing.Foreign, status.Networks, h.Now())
	state.AddressDirs = status.AddressDirs
	removed, empty, err := state.Clear()
	if err != nil {
		klog.ErrorS(err, "Cannot remove all CNI state from before the reboot")
	}
	if removed > 0 {
		h.Events.Node(corev1.EventTypeNormal, "NetworkStateCleared",
			fmt.Sprintf("Removed %d files of pod networks from before the machine was restarted, %d of them empty", removed, empty))
	}
	var sandboxes []string
	for id, dead := range state.Dead {
		if dead {
			sandboxes = append(sandboxes, id)
		}
	}
	if boot, _ := h.Store.Meta(networksReleasedKey); len(sandboxes) == 0 || string(boot) == h.Now().BootID {
		return
	}
	select {
	case h.staleSandboxes <- sandboxes:
	default:
	}
}

// stopSandboxes stops sandboxes of earlier boots, so that the runtime runs CNI DEL. It returns those that
// failed, and the first error.
func (h *Housekeeper) stopSandboxes(ctx context.Context, sandboxes []string) ([]string, error) {
	var all errgroup.Group
	all.SetLimit(maxConcurrentRuntimeCalls)
	failed := make([]string, len(sandboxes))
	for i, id := range sandboxes {
		all.Go(func() error {
			err := h.Runtime.StopSandbox(ctx, id)
			if err != nil {
				failed[i] = id
			}
			return err
		})
	}
	if err := all.Wait(); err != nil {
		return slices.DeleteFunc(failed, func(id string) bool { return id == "" }), err
	}
	if err := h.Store.Async().PutMeta(networksReleasedKey, []byte(h.Now().BootID)); err != nil {
		klog.ErrorS(err, "Cannot store that the networks of earlier boots are released")
	}
	return nil, nil
}

// ReleaseNetworks frees the addresses of earlier boots. Pods do not wait for it: a plugin may fail
// forever, or depend on a pod.
func (h *Housekeeper) ReleaseNetworks(ctx context.Context) {
	var remaining []string
	select {
	case <-ctx.Done():
	case remaining = <-h.staleSandboxes:
	}
	for attempt, wait := 1, time.Duration(0); len(remaining) > 0 && host.Sleep(ctx, wait); attempt++ {
		wait = backoff.Delay(attempt, time.Second, releaseRetryMax)
		var err error
		if remaining, err = h.stopSandboxes(ctx, remaining); err != nil && attempt > 1 && ctx.Err() == nil {
			h.Events.Node(corev1.EventTypeWarning, "NetworkReleaseFailed",
				fmt.Sprintf("Sandboxes from before the reboot may still hold addresses (%d left, retrying): %v", len(remaining), err))
		}
	}
}
