package main

import (
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/printable"
)

// rollbackWait limits how long a verdict waits for the good revision. Without the wait, a working rollback would end with an outage.
const rollbackWait = 30 * time.Second

func (r *watchedRollout) hasFailed() bool { return r.state.Phase == apps.RolloutFailed }

func (r *watchedRollout) isGoingBack() bool {
	return r.hasFailed() && r.state.Verdict != nil && r.state.Verdict.Outlook.GoingBack
}

// awaitRollbacks announces the rollbacks in progress, and waits until each good revision serves or fails. The end of the wait, for any
// reason, leaves the latest verdicts in the rollouts. timeout is that of the whole command, which began at the given time.
func (w *rolloutWaiter) awaitRollbacks(ctx context.Context, began time.Time, timeout time.Duration) {
	limit := min(rollbackWait, cmp.Or(timeout, math.MaxInt64)-time.Since(began))
	if w.once || limit <= 0 || !w.announceRollbacks() {
		return
	}
	_ = waitFor(ctx, limit, func(ctx context.Context) (bool, error) {
		list, err := w.fetch(ctx)
		if err != nil || list.Pending != "" {
			return false, err
		}
		states := rolloutsByRef(list.Items)
		for _, r := range w.rollouts {
			if state, found := states[r.ref]; found && r.isSameRelease(state) {
				r.observe(ctx, w.client, state)
			} else {
				r.isReplaced = true
			}
		}
		return !w.announceRollbacks(), nil
	})
}

// announceRollbacks prints a line for each new rollback, and reports whether any rollback is in progress.
func (w *rolloutWaiter) announceRollbacks() (inProgress bool) {
	for _, r := range w.rollouts {
		if !r.isGoingBack() || r.isReplaced {
			continue
		}
		if !r.announcedRollback {
			release := (&verdictBlock{Verdict: r.state.Verdict}).release(" (%s)")
			w.print(r.ref.String() + ": " + printable.Line(release) + " has failed; going back to the previous version")
		}
		inProgress, r.announcedRollback = true, true
	}
	return inProgress
}

// isSameRelease reports whether a later state of the rollout has the same revision, and still has a verdict if the rollout has failed.
func (r *watchedRollout) isSameRelease(s agentapi.Rollout) bool {
	keepsVerdict := !r.hasFailed() || s.Verdict != nil
	return s.Revision == r.state.Revision && keepsVerdict
}

// crashesOfUnfinished returns an error with the log of each rollout that has crashed, but has not failed. Such a crash may be the cause
// of another rollout's failure.
func (w *rolloutWaiter) crashesOfUnfinished() (all error) {
	for _, r := range w.rollouts {
		if r.state.Phase == apps.RolloutProgressing && r.latest.pod.LastExit != "" {
			all = errors.Join(all, r.failure("is not finished"))
		}
	}
	return all
}

// verdicts returns an error for each rollout that has failed.
func (w *rolloutWaiter) verdicts(ctx context.Context) (all error) {
	lastMessage, hookHasBlock := "", map[apps.Key]bool{}
	for _, r := range w.rollouts {
		if !r.hasFailed() {
			continue
		}
		message := r.state.Message
		if message != "" && message == lastMessage { // as for a hook and the workloads that wait for it
			r.state.Message = "see above"
		}
		lastMessage = message
		err := r.failure("failed")
		switch block := blockFor(w.errOut, r.state); {
		case block == nil:
		case block.Hook == apps.Key{}:
			err = &blockError{err, block}
		case hookHasBlock[block.Hook]:
			err = &blockError{err, nil}
		default:
			block.log, hookHasBlock[block.Hook] = readHookLog(ctx, w.client, block.Verdict), true
			err = &blockError{err, block}
		}
		all = errors.Join(all, err)
	}
	return all
}
