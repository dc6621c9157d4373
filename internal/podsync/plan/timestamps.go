package plan

import "nodelet.dev/nodelet/internal/pod"

// rebaseTimestamps converts the timestamps of a record to the current boot's clock, after which wall clock steps no
// longer affect them. The conversion has to use the wall clock, which may be wrong, so past times are kept in the past
// and delays are capped at their maximum.
func rebaseTimestamps(rec pod.Record, limits Limits, now pod.Timestamp) pod.Record {
	rec.Started, rec.CorrectedStart = rec.Started.Rebase(now), rec.CorrectedStart.Rebase(now)
	if p := rec.PendingResize; p != nil && p.Since.BootID != now.BootID {
		pending := *p
		pending.Since = p.Since.Rebase(now)
		rec.PendingResize = &pending
	}
	if r := rec.Resizing; r != nil && r.Since.BootID != now.BootID {
		rec.Resizing = &pod.Resizing{Since: r.Since.Rebase(now)}
	}
	if u := rec.InPlace; u != nil && u.Since.BootID != now.BootID {
		rec.InPlace = &pod.InPlace{Since: u.Since.Rebase(now), Containers: u.Containers}
	}
	rec.Sandbox.Failure = rebaseFailure(rec.Sandbox.Failure, limits, now)
	for name, cr := range rec.Containers {
		cr.Exit = rebaseExit(cr.Exit, now)
		cr.Previous = rebaseExit(cr.Previous, now)
		cr.Backoff.Updated = cr.Backoff.Updated.Rebase(now)
		cr.Failure = rebaseFailure(cr.Failure, limits, now)
		rec.Containers[name] = cr
	}
	if s := rec.Stop; s != nil && s.Deadline.BootID != now.BootID {
		stop := *s
		stop.RequestedAt = s.RequestedAt.Rebase(now)
		stop.Deadline = s.Deadline.RebaseAhead(now, seconds(s.GraceSeconds))
		rec.Stop = &stop
	}
	if p := rec.Suspension; p != nil && p.Deadline.BootID != now.BootID {
		suspension := *p
		suspension.RequestedAt = p.RequestedAt.Rebase(now)
		suspension.Deadline = p.Deadline.RebaseAhead(now, seconds(p.GraceSeconds))
		rec.Suspension = &suspension
	}
	return rec
}

// activeSince returns the time from which activeDeadlineSeconds counts.
func activeSince(rec *pod.Record) pod.Timestamp {
	if rec.CorrectedStart.IsZero() {
		return rec.Started
	}
	return rec.CorrectedStart
}

func rebaseExit(e *pod.Exit, now pod.Timestamp) *pod.Exit {
	if e == nil || e.At.BootID == now.BootID {
		return e
	}
	out := *e
	out.At = e.At.Rebase(now)
	return &out
}

func rebaseFailure(f *pod.Failure, limits Limits, now pod.Timestamp) *pod.Failure {
	if f == nil || f.Until.BootID == now.BootID {
		return f
	}
	maxDelay := retryMax
	if isPullKey(f.Key) {
		maxDelay = limits.PullMax
	}
	out := *f
	out.Since = f.Since.Rebase(now)
	out.Until = f.Until.RebaseAhead(now, maxDelay)
	return &out
}
