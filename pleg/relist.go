package pleg

import (
	"context"
	"maps"
	"time"

	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/pod"
)

// minRelistInterval rate limits requested relists.
const minRelistInterval = 200 * time.Millisecond

type relistState struct {
	running   bool
	due       time.Time // zero while a relist runs and no further relist is requested
	period    time.Duration
	startedAt time.Time // start of the latest relist
	synced    bool      // a relist has succeeded
}

// scheduleRelist requests a relist after a delay, unless a relist is due earlier.
func (p *PLEG) scheduleRelist(delay time.Duration) {
	due := p.clock.Now().Add(delay)
	if limit := p.relist.startedAt.Add(minRelistInterval); p.relist.synced && due.Before(limit) {
		due = limit
	}
	p.relist.due = pod.EarliestTime(p.relist.due, due)
}

// startRelist starts a relist that is due. It returns when the next relist is due, or zero while a relist runs.
func (p *PLEG) startRelist(ctx context.Context, now time.Time) time.Time {
	if p.relist.running {
		return time.Time{}
	}
	if now.Before(p.relist.due) {
		return p.relist.due
	}
	p.relist.running, p.relist.startedAt, p.relist.due = true, now, time.Time{}
	p.calls.Go(func() {
		ctx, cancel := p.clock.WithTimeout(ctx, p.options.Timeout)
		defer cancel()
		pods, err := p.runtime.ListPods(ctx)
		p.queue.addCompletion(func() { p.handleRelist(pods, err) })
	})
	return time.Time{}
}

func (p *PLEG) handleRelist(listed Listing, err error) {
	now, startedAt := p.clock.Now(), p.relist.startedAt
	p.relist.running = false
	p.expireExpectedExits(now)
	interval := p.health.recordRelist(startedAt, err)
	if p.options.Observe != nil {
		p.options.Observe(now.Sub(startedAt), interval)
	}
	if err != nil {
		klog.V(3).InfoS("Cannot list pods", "err", err)
		p.relist.due = now.Add(p.options.RelistFast)
		return
	}
	p.relist.synced, p.relist.period = true, p.nextRelistPeriod()
	p.relist.due = pod.EarliestTime(p.relist.due, now.Add(p.relist.period))

	pods := make(Listing, len(listed))
	maps.Copy(pods, listed)
	p.inspectChangedPods(pods, startedAt)
	p.matchExits(pods, startedAt)

	// A pod keeps its old status until its inspection succeeds, so that a failure cannot lose the change.
	for uid, status := range pods {
		if p.inspections[uid] == nil {
			p.statuses[uid] = status
		} else {
			pods[uid] = PodStatus{}
		}
	}
	p.changes.putRelistSnapshot(Listed{TakenAt: startedAt, Pods: pods})
}

// nextRelistPeriod backs off gradually once the stream is connected: an exit that was published just before the
// subscription may appear in CRI only after the first relist.
func (p *PLEG) nextRelistPeriod() time.Duration {
	if !p.stream.connected {
		return p.options.RelistFast
	}
	return min(2*p.relist.period, p.options.RelistSlow)
}

// inspectChangedPods schedules an inspection of each pod whose listed state is new. If a pod has been inspected since the
// relist started, that newer status first replaces the pod's entry in pods.
func (p *PLEG) inspectChangedPods(pods Listing, startedAt time.Time) {
	for uid, status := range p.statuses {
		if status.TakenAt.After(startedAt) {
			pods[uid] = status
		}
	}
	for _, uid := range Diff(p.statuses, pods) {
		in := p.inspections[uid]
		if in == nil {
			p.scheduleInspection(uid, 0)
			continue
		}
		// Every relist detects the same change until the inspection succeeds, so a relist must not shorten the retry delay.
		if in.relistStatus = pods[uid]; in.relistStatus.TakenAt.IsZero() {
			in.relistStatus.TakenAt = startedAt // the pod is gone
		}
	}
}

// matchExits assigns unmatched exits to their pods. An exit is dropped if a relist that started after the exit does not list
// the container.
func (p *PLEG) matchExits(pods Listing, startedAt time.Time) {
	for id, receivedAt := range p.unmatchedExits {
		uid := pods.podOf(id)
		if uid != "" {
			p.scheduleInspection(uid, 0).exits[id] = receivedAt
		}
		if uid != "" || startedAt.After(receivedAt) {
			delete(p.unmatchedExits, id)
		}
	}
}
