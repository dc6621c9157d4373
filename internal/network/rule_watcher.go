package network

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/cache"
	"nodelet.dev/nodelet/internal/telemetry/events"
	"nodelet.dev/nodelet/runtime"
)

// rulesDelay batches the changes of the NAT table, of which each sandbox causes several.
const rulesDelay = time.Second

// RuleWatcher reports pods whose CNI rules another program removed. It cannot repair them: CRI runs the
// plugins only for a new sandbox.
type RuleWatcher struct {
	CNIDir string
	Client *runtime.Client
	Pods   *cache.Cache
	Events *events.Log
}

// Run watches until ctx is done.
func (r RuleWatcher) Run(ctx context.Context) error {
	changed := make(chan struct{}, 1)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	watcher.Go(func() {
		watch(ctx, unix.NFPROTO_IPV4, "nat", func(uint32) {
			host.Notify(changed)
		})
	})
	var reported map[string][]string
	for host.Sleep(ctx, rulesDelay) {
		select {
		case <-ctx.Done():
		case <-changed:
			reported = r.reportLostRules(ctx, reported)
		}
	}
	return nil
}

// reportLostRules records an event for each sandbox whose missing rules differ from before, and returns the missing
// rules by sandbox ID.
func (r RuleWatcher) reportLostRules(ctx context.Context, before map[string][]string) map[string][]string {
	lost, err := LostRules(ctx, r.CNIDir)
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
		cached, known := r.Pods.Get(uid)
		for _, s := range o.Sandboxes {
			if !known || !s.Ready || lost[s.ID] == nil {
				continue
			}
			if reported[s.ID] = lost[s.ID]; !slices.Equal(before[s.ID], lost[s.ID]) {
				r.Events.Pod(cached.Pod, "", corev1.EventTypeWarning, "NetworkRulesLost", fmt.Sprintf(
					"Another program removed the pod's %s rules; to restore them, run: nodelet stop %[2]s && nodelet start %[2]s",
					strings.Join(lost[s.ID], " and "), pod.KeyOf(cached.Pod)))
			}
		}
	}
	return reported
}
