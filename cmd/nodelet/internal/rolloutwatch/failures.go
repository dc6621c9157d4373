package rolloutwatch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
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
func (w *Waiter) awaitRollbacks(ctx context.Context, began time.Time, timeout time.Duration) {
	limit := min(rollbackWait, cmp.Or(timeout, math.MaxInt64)-time.Since(began))
	if w.Once || limit <= 0 || !w.announceRollbacks() {
		return
	}
	_ = cli.WaitFor(ctx, limit, func(ctx context.Context) (bool, error) {
		list, err := w.fetch(ctx)
		if err != nil || list.Pending != "" {
			return false, err
		}
		states := client.RolloutsByRef(list.Items)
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
func (w *Waiter) announceRollbacks() (inProgress bool) {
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

// errorsOfUnfinished returns an error for each rollout that is in progress. With onlyCrashed, it is only for those that have crashed,
// because such a crash may be the cause of another rollout's failure.
func (w *Waiter) errorsOfUnfinished(ctx context.Context, onlyCrashed bool) (all error) {
	for _, r := range w.rollouts {
		if r.state.Phase == apps.RolloutProgressing && (!onlyCrashed || r.latest.pod.LastExit != "") {
			all = errors.Join(all, w.errorOf(ctx, r, unfinished))
		}
	}
	return all
}

// errorsOfFailed returns an error for each rollout that has failed. Rollouts with the same cause, such as a hook and the workloads that
// wait for it, share one block.
func (w *Waiter) errorsOfFailed(ctx context.Context) (all error) {
	lastMessage, hookHasBlock := "", map[apps.Key]bool{}
	for _, r := range w.rollouts {
		if !r.hasFailed() {
			continue
		}
		message, hook := r.state.Message, r.verdict().Hook
		isRepeated := message != "" && message == lastMessage
		lastMessage = message
		if isRepeated && (r.state.Verdict != nil || r.state.IsRejected) {
			r.state.Message = "see above"
		}
		err := w.errorOf(ctx, r, failed)
		if blocked, hasBlock := errors.AsType[*blockError](err); hasBlock && (hookHasBlock[hook] || isRepeated && r.state.IsRejected) {
			blocked.block = nil
		}
		hookHasBlock[hook] = hook != apps.Key{}
		all = errors.Join(all, err)
	}
	return all
}

// errorOf returns the error of a rollout that has not succeeded.
func (w *Waiter) errorOf(ctx context.Context, r *watchedRollout, o outcome) error {
	return w.withBlock(ctx, fmt.Errorf("%s %s: %s", r.ref, o, r.describe()), r, o)
}

// withBlock gives an error the block of a rollout, if the error is printed on a terminal.
func (w *Waiter) withBlock(ctx context.Context, err error, r *watchedRollout, o outcome) error {
	if cli.WidthOf(w.errOut) == 0 {
		return err
	}
	block := &verdictBlock{Verdict: r.verdict(), object: r.ref, outcome: o, reason: r.state.Reason, log: r.latest.log}
	if f := r.state.Failure; f != nil {
		block.log = f.Log
	} else if block.Hook != (apps.Key{}) {
		block.log = ReadHookLog(ctx, w.client, block.Verdict)
	}
	return &blockError{err, block}
}

// HeldError returns an error for the first rollout that the wait for a restart has left held, or nil.
func (w *Waiter) HeldError(ctx context.Context) error {
	for _, r := range w.rollouts {
		if r.state.Phase == apps.RolloutPaused {
			return w.errorOf(ctx, r, notRestarted)
		}
	}
	return nil
}
