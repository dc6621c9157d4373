package pleg

import (
	"container/heap"
	"context"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// inspection is the scheduled or in-flight inspection of one pod.
type inspection struct {
	uid          types.UID
	running      bool
	index        int       // the position in PLEG.scheduled, unless the inspection is running
	due          time.Time // zero while the inspection runs and no further inspection is requested
	relistStatus PodStatus // change that a relist found while the inspection ran
	exits        pendingExits

	requestedAt time.Time // the time of the latest request
	attempted   bool
}

// scheduleInspection requests an inspection after a delay, unless an inspection of the pod is due earlier.
func (p *PLEG) scheduleInspection(uid types.UID, delay time.Duration) *inspection {
	in := p.inspections[uid]
	if in == nil {
		in = &inspection{uid: uid, exits: pendingExits{}}
		p.inspections[uid] = in
		heap.Push(&p.scheduled, in)
	}
	in.requestedAt = p.clock.Now()
	in.due = pod.EarliestTime(in.due, in.requestedAt.Add(delay))
	if !in.running {
		heap.Fix(&p.scheduled, in.index)
	}
	return in
}

// startInspections starts the due inspections, oldest first, up to the concurrency limit. It returns when the next
// inspection is due, or zero if no timer is needed.
func (p *PLEG) startInspections(ctx context.Context, now time.Time) time.Time {
	for len(p.scheduled) > 0 && p.inspecting < p.options.Inspections {
		in := p.scheduled[0]
		if now.Before(in.due) {
			return in.due
		}
		heap.Pop(&p.scheduled)
		p.inspecting++
		in.running, in.due, in.relistStatus = true, time.Time{}, PodStatus{}
		in.attempted = true
		p.health.startInspection(in.uid, now)
		p.calls.Go(func() {
			ctx, cancel := p.clock.WithTimeout(ctx, p.options.Timeout)
			defer cancel()
			status, err := p.runtime.Inspect(ctx, in.uid)
			p.queue.addCompletion(func() { p.handleInspection(in, status, err) })
		})
	}
	return time.Time{}
}

// handleInspection reports the pod if it changed, and inspects it again if the status may already be stale.
func (p *PLEG) handleInspection(in *inspection, status PodStatus, err error) {
	now := p.clock.Now()
	p.inspecting--
	in.running = false
	p.health.finishInspection(in.uid, err)
	if err != nil {
		in.due = now.Add(p.options.RelistFast)
		heap.Push(&p.scheduled, in)
		return
	}

	in.exits.prune(status, !in.due.IsZero(), now)
	in.due = pod.EarliestTime(in.due, in.exits.nextPoll(now))
	if at := in.relistStatus.TakenAt; !at.IsZero() && !at.Before(status.TakenAt) && statesDiffer(status, in.relistStatus) {
		in.due = now
	}
	if in.due.IsZero() {
		delete(p.inspections, in.uid)
	} else {
		heap.Push(&p.scheduled, in)
	}

	if statesDiffer(p.statuses[in.uid], status) {
		p.changes.put(Change{UID: in.uid, Observed: status})
	}
	p.setStatus(in.uid, status)
}

// handleFetchedStatus cancels a scheduled inspection that a pod worker's status makes redundant. The PLEG still inspects a
// pod after an unexpected exit. It also does so if the status lacks an exit or has a starting container, because those events arrive
// before CRI shows the change.
func (p *PLEG) handleFetchedStatus(uid types.UID, status PodStatus) {
	in := p.inspections[uid]
	if in == nil || in.attempted || !status.TakenAt.After(in.requestedAt) {
		return
	}
	states := status.States()
	for id := range in.exits {
		state, exists := states[id]
		if _, expected := p.expectedExits[id]; !expected || exists && state != pod.StateExited {
			return
		}
	}
	for i := range status.Containers {
		if state := status.Containers[i].State; state == pod.StateCreated || state == pod.StateUnknown {
			return
		}
	}
	heap.Remove(&p.scheduled, in.index)
	delete(p.inspections, uid)
	p.setStatus(uid, status)
}

func (p *PLEG) setStatus(uid types.UID, status PodStatus) {
	if len(status.Sandboxes)+len(status.Containers) == 0 {
		delete(p.statuses, uid)
	} else {
		p.statuses[uid] = status
	}
}
