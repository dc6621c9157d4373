package main

import (
	"context"
	"errors"
	"slices"
	"time"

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
// reason, leaves the latest verdicts in the rollouts.
func (w *rolloutWaiter) awaitRollbacks(ctx context.Context, limit time.Duration) {
	goingBack := slices.DeleteFunc(slices.Clone(w.rollouts), func(r *watchedRollout) bool { return !r.isGoingBack() })
	if len(goingBack) == 0 || w.once || limit <= 0 {
		return
	}
	for _, r := range goingBack {
		release := (&verdictBlock{Verdict: r.state.Verdict}).release(" (%s)")
		w.print(r.ref.String() + ": " + printable.Line(release) + " has failed; going back to the previous version")
	}
	_ = waitFor(ctx, limit, func(ctx context.Context) (bool, error) {
		list, err := w.fetch(ctx)
		if err != nil || list.Pending != "" {
			return false, err
		}
		goingBack = slices.DeleteFunc(goingBack, func(r *watchedRollout) bool {
			i := slices.IndexFunc(list.Items, r.isSameFailure)
			if i >= 0 { // otherwise the release was replaced or removed, and its last verdict stands
				r.observe(ctx, w.client, list.Items[i])
			}
			return i < 0 || !r.isGoingBack()
		})
		return len(goingBack) == 0, nil
	})
}

func (r *watchedRollout) isSameFailure(s agentapi.Rollout) bool {
	return manifests.NewRef(s.Kind, s.Namespace, s.Name) == r.ref && s.Revision == r.state.Revision && s.Verdict != nil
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
