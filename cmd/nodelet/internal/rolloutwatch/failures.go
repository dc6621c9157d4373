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
	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/source/manifests"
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

// crashesOfUnfinished returns an error with the log of each rollout that has crashed, but has not failed. Such a crash may be the cause
// of another rollout's failure.
func (w *Waiter) crashesOfUnfinished() (all error) {
	for _, r := range w.rollouts {
		if r.state.Phase == apps.RolloutProgressing && r.latest.pod.LastExit != "" {
			all = errors.Join(all, r.failure("is not finished"))
		}
	}
	return all
}

// verdicts returns an error for each rollout that has failed.
func (w *Waiter) verdicts(ctx context.Context) (all error) {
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
			block.log, hookHasBlock[block.Hook] = ReadHookLog(ctx, w.client, block.Verdict), true
			err = &blockError{err, block}
		}
		all = errors.Join(all, err)
	}
	return all
}

// RestartError returns the error of a restart that has ended with a status. A failed release gets its verdict, as after apply.
func (w *Waiter) RestartError(ctx context.Context, q target.Query, s apps.Status, began time.Time, timeout time.Duration) error {
	state := agentapi.Rollout{Reason: s.Reason, Message: s.Message}
	if apps.RolloutPhase(q.Kind, &s) == apps.RolloutFailed {
		w.watch(manifests.NewRef(q.Kind, q.Namespace, q.Name))
		if _, err := w.poll(ctx); err == nil && w.hasFailure() { // otherwise the status is all that is known
			w.awaitRollbacks(ctx, began, timeout)
			state = w.rollouts[0].state
		}
	}
	err := fmt.Errorf("cannot finish the restart of %s: %s%s", q, cli.WithDetail(state.Reason, state.Message), StoredExcerpt(state.Failure))
	if block := blockFor(w.errOut, state); block != nil {
		block.log = append(block.log, ReadHookLog(ctx, w.client, block.Verdict)...)
		return &blockError{err, block}
	}
	return err
}

// HeldError returns an error with the given outcome for the first rollout that the wait has left held, or nil.
func (w *Waiter) HeldError(outcome string) error {
	for _, r := range w.rollouts {
		if r.state.Phase == apps.RolloutPaused {
			return r.failure(outcome)
		}
	}
	return nil
}
