package network

import (
	"context"
	"maps"
	"time"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/podsync"
)

// recheckPeriod is how often the rules are read without a sign of change, because iptables-legacy gives no such sign.
const recheckPeriod = 5 * time.Minute

// RuleChecker finds the running pods whose NAT rules do not work. It belongs to one goroutine.
type RuleChecker struct {
	// Generation is [Generation], and Faults is [RuleFaults].
	Generation func() (uint32, error)
	Faults     func(ctx context.Context) (map[string]RuleFault, error)

	// The remaining fields describe the last check. The maps are indexed by sandbox ID.
	checkedAt  time.Time
	generation uint32
	sandboxes  map[string]types.UID
	faults     map[string]RuleFault
}

// Check returns the faults by pod. Reading the rules starts a process, so it does that only if the result may have changed.
func (c *RuleChecker) Check(ctx context.Context, pods []*podsync.Report) map[types.UID]RuleFault {
	sandboxes := map[string]types.UID{}
	for _, r := range pods {
		for _, s := range r.Observed.Sandboxes {
			if s.Ready && !s.EarlierBoot && !s.HostNetwork {
				sandboxes[s.ID] = r.Pod.UID
			}
		}
	}
	if len(sandboxes) == 0 {
		return nil
	}
	generation, _ := c.Generation() // without nftables, recheckPeriod applies
	if generation != c.generation || !maps.Equal(sandboxes, c.sandboxes) || time.Since(c.checkedAt) >= recheckPeriod {
		if faults, err := c.Faults(ctx); err == nil {
			c.faults = faults
		} else {
			klog.V(1).InfoS("Cannot check the NAT rules of pods", "err", err)
		}
		if ctx.Err() == nil { // after a timeout on a busy machine, the next check tries again
			c.checkedAt, c.generation, c.sandboxes = time.Now(), generation, sandboxes
		}
	}
	out := map[types.UID]RuleFault{}
	for id, fault := range c.faults {
		if uid, isReady := sandboxes[id]; isReady {
			out[uid] = fault
		}
	}
	return out
}
