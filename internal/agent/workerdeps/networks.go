package workerdeps

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/network"
	"nodelet.dev/nodelet/internal/node/gc"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime"
)

const (
	// metaReleased holds the ID of the boot in which all networks of earlier boots were released.
	metaReleased = "networksReleased"
	// releaseRetryMax caps the back-off after failures.
	releaseRetryMax = 10 * time.Minute
	// rulesDelay batches the changes of the NAT table, of which each sandbox causes several.
	rulesDelay = time.Second
)

// clearNetworks removes damaged files of earlier boots, which make CNI DEL fail, and then passes the
// sandboxes of those boots to releaseNetworks.
func (r *Runtime) clearNetworks(ctx context.Context, listing runtime.Listing) error {
	status, err := r.Client.Status(ctx)
	if err != nil {
		return err
	}
	state := gc.NetworkStateOf(listing.Pods, listing.Foreign, status.Networks, r.Now())
	state.AddressDirs = status.AddressDirs
	removed, empty, err := state.Clear()
	if err != nil {
		klog.ErrorS(err, "Cannot remove all files of networks from before the machine was restarted")
	}
	if removed > 0 {
		r.Events.Node(corev1.EventTypeNormal, "NetworkStateCleared",
			fmt.Sprintf("Removed %d files of pod networks from before the machine was restarted, %d of them empty", removed, empty))
	}
	var sandboxes []string
	for id, dead := range state.Dead {
		if dead {
			sandboxes = append(sandboxes, id)
		}
	}
	if boot, _ := r.Store.Meta(metaReleased); len(sandboxes) == 0 || string(boot) == r.Now().BootID {
		return nil
	}
	select {
	case r.unreleased <- sandboxes:
	default:
	}
	return nil
}

// release stops sandboxes of earlier boots, so that the runtime runs CNI DEL. It returns those that
// failed, and the first error.
func (r *Runtime) release(ctx context.Context, sandboxes []string) ([]string, error) {
	var all errgroup.Group
	all.SetLimit(inventoryInspections)
	failed := make([]string, len(sandboxes))
	for i, id := range sandboxes {
		all.Go(func() error {
			err := r.Client.StopSandbox(ctx, id)
			if err != nil {
				failed[i] = id
			}
			return err
		})
	}
	if err := all.Wait(); err != nil {
		return slices.DeleteFunc(failed, func(id string) bool { return id == "" }), err
	}
	if err := r.Store.Soon().PutMeta(metaReleased, []byte(r.Now().BootID)); err != nil {
		klog.ErrorS(err, "Cannot store that the networks of earlier boots are released")
	}
	return nil, nil
}

// releaseNetworks frees the addresses of earlier boots. Pods do not wait for it: a plugin may fail
// forever, or depend on a pod.
func (r *Runtime) releaseNetworks(ctx context.Context) {
	var left []string
	select {
	case <-ctx.Done():
	case left = <-r.unreleased:
	}
	for wait := time.Duration(0); len(left) > 0 && sleep(ctx, wait); wait = min(2*wait+time.Second, releaseRetryMax) {
		var err error
		if left, err = r.release(ctx, left); err != nil && wait > 0 && ctx.Err() == nil {
			r.Events.Node(corev1.EventTypeWarning, "NetworkReleaseFailed",
				fmt.Sprintf("Sandboxes from before the reboot may still hold addresses (%d left, retrying): %v", len(left), err))
		}
	}
}

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// watchPodRules reports pods whose CNI rules another program removed, until ctx ends. It cannot repair
// them: CRI runs the plugins only for a new sandbox.
func (r *Runtime) watchPodRules(ctx context.Context) {
	changed := make(chan struct{}, 1)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	watcher.Go(func() {
		network.Watch(ctx, "nat", func(uint32) {
			select {
			case changed <- struct{}{}:
			default:
			}
		})
	})
	var reported map[string][]string
	for sleep(ctx, rulesDelay) {
		select {
		case <-ctx.Done():
		case <-changed:
			reported = r.reportLostRules(ctx, reported)
		}
	}
}

// reportLostRules records an event for each loss that is not reported yet, and returns the reported ones by sandbox.
func (r *Runtime) reportLostRules(ctx context.Context, before map[string][]string) map[string][]string {
	lost, err := network.LostRules(ctx, gc.CNIDir)
	var listing runtime.Listing
	if len(lost) > 0 {
		listing, err = r.Client.List(ctx) // afterwards, so that a sandbox that was stopped meanwhile does not count
	}
	if err != nil {
		klog.V(1).InfoS("Cannot check the NAT rules of pods", "err", err)
		return before
	}
	reported := map[string][]string{}
	for uid, o := range listing.Pods {
		report, known := r.Pods.Get(uid)
		for _, s := range o.Sandboxes {
			if !known || !s.Ready || lost[s.ID] == nil {
				continue
			}
			if reported[s.ID] = lost[s.ID]; !slices.Equal(before[s.ID], lost[s.ID]) {
				r.Events.Pod(report.Pod, "", corev1.EventTypeWarning, "NetworkRulesLost", fmt.Sprintf(
					"Another program removed the pod's %s rules; to restore them, run: nodelet stop %[2]s && nodelet start %[2]s",
					strings.Join(lost[s.ID], " and "), pod.KeyOf(report.Pod)))
			}
		}
	}
	return reported
}
