package pleg

import (
	"cmp"
	"context"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"
)

// inspection is the scheduled or in-flight inspection of one pod.
type inspection struct {
	uid     types.UID
	running bool
	due     time.Time // zero while the inspection runs and no other is requested
	listed  PodStatus // change that a relist found while the inspection ran
	exits   pendingExits
}

// scheduleInspection requests an inspection after a delay, unless one is due earlier.
func (p *PLEG) scheduleInspection(uid types.UID, delay time.Duration) *inspection {
	in := p.inspections[uid]
	if in == nil {
		in = &inspection{uid: uid, exits: pendingExits{}}
		p.inspections[uid] = in
	}
	in.due = earliest(in.due, p.clock.Now().Add(delay))
	return in
}

// startInspections starts the due inspections, oldest first, up to the concurrency limit. It returns its next
// deadline, if any.
func (p *PLEG) startInspections(ctx context.Context, now time.Time) (next time.Time) {
	var due []*inspection
	for _, in := range p.inspections {
		switch {
		case in.running:
		case now.Before(in.due):
			next = earliest(next, in.due)
		default:
			due = append(due, in)
		}
	}
	slices.SortFunc(due, func(a, b *inspection) int { return cmp.Or(a.due.Compare(b.due), cmp.Compare(a.uid, b.uid)) })
	for _, in := range due {
		if p.inspecting >= p.options.Inspections {
			break
		}
		p.inspecting++
		in.running, in.due, in.listed = true, time.Time{}, PodStatus{}
		p.health.startInspection(in.uid, now)
		p.calls.Go(func() {
			ctx, cancel := p.clock.WithTimeout(ctx, p.options.Timeout)
			defer cancel()
			status, err := p.runtime.Inspect(ctx, in.uid)
			p.queue.addCompletion(func() { p.handleInspection(in, status, err) })
		})
	}
	return next
}

// handleInspection reports the pod if it changed, and inspects it again if the status may already be stale.
func (p *PLEG) handleInspection(in *inspection, status PodStatus, err error) {
	now := p.clock.Now()
	p.inspecting--
	in.running = false
	p.health.finishInspection(in.uid, err)
	if err != nil {
		in.due = now.Add(p.options.RelistFast)
		return
	}

	in.exits.prune(status, !in.due.IsZero(), now)
	in.due = earliest(in.due, in.exits.nextPoll(now))
	if at := in.listed.TakenAt; !at.IsZero() && !at.Before(status.TakenAt) && statesDiffer(status, in.listed) {
		in.due = now
	}
	if in.due.IsZero() {
		delete(p.inspections, in.uid)
	}

	if events := DiffPod(in.uid, p.statuses[in.uid], status); len(events) > 0 {
		p.changes.put(Change{UID: in.uid, Observed: status, Events: events})
	}
	if len(status.Sandboxes)+len(status.Containers) == 0 {
		delete(p.statuses, in.uid)
	} else {
		p.statuses[in.uid] = status
	}
}
