package rolloutwatch

import (
	"context"
	"errors"
	"fmt"
	"time"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// AwaitRestart waits until the restart of a workload with the given token makes no further progress, and returns the workload's status.
// It prints only faults. Unless the restart is complete, the error has the verdict, as after apply.
func (w *Waiter) AwaitRestart(ctx context.Context, q target.Query, token string, timeout time.Duration) (s apps.Status, _ error) {
	w.timeout, w.synced, w.agentResponded = timeout, true, true // the request has made the agent read the manifests
	r, began := newWatchedRollout(manifests.NewRef(q.Kind, q.Namespace, q.Name)), time.Now()
	w.rollouts = []*watchedRollout{r}
	err := cli.AwaitRequest(ctx, timeout, "the restart of "+q.String(), func(ctx context.Context) (bool, string, error) {
		latest, err := w.statusOf(ctx, q)
		if err != nil && w.isAgentStarting(ctx) {
			return false, "", nil
		}
		if err != nil || latest.Restart != token {
			return false, "", err
		}
		s = latest
		if apps.RolloutPhase(q.Kind, &s) == apps.RolloutComplete {
			r.state.Phase = apps.RolloutComplete
			return true, "", nil
		}
		w.observeRestart(ctx, r, &s)
		if r.state.Phase == apps.RolloutProgressing {
			w.printFaults(r)
		}
		return r.state.Phase != apps.RolloutProgressing, s.Message, nil
	})
	switch {
	case errors.Is(err, cli.ErrTimeout) && r.state.Phase == apps.RolloutProgressing:
		return s, errors.Join(err, w.errorOf(ctx, r, unfinished))
	case err != nil, r.state.Phase == apps.RolloutComplete:
		return s, err
	}
	o := notRestarted
	if r.hasFailed() {
		o = failed
		w.awaitRollbacks(ctx, began, timeout)
	}
	return s, w.withBlock(ctx, fmt.Errorf("cannot finish the restart of %s: %s", q, r.describe()), r, o)
}

// isAgentStarting reports whether the agent is down, or has yet to read its sources.
func (w *Waiter) isAgentStarting(ctx context.Context) bool {
	list, _ := w.fetch(ctx)
	return list.Pending != "" || list.Partial
}

func (w *Waiter) statusOf(ctx context.Context, q target.Query) (apps.Status, error) {
	st, err := w.client.Status(ctx)
	if err != nil {
		return apps.Status{}, err
	}
	t, err := q.Resolve(target.Objects{Workloads: st.Workloads})
	if err != nil {
		return apps.Status{}, err
	}
	return t.Workloads[0].Status, nil
}

// observeRestart reads the rollout of a restart. A rejected edit of the manifest hides that rollout, but does not concern the restart,
// so the status stands in for it.
func (w *Waiter) observeRestart(ctx context.Context, r *watchedRollout, s *apps.Status) {
	list, _ := w.fetch(ctx) // the next request for the status reports an error
	state, found := client.RolloutsByRef(list.Items)[r.ref]
	if !found || state.IsRejected {
		state = agentapi.Rollout{
			Phase: apps.RolloutPhase(r.ref.Kind, s), Reason: s.Reason, Message: s.Message, Revision: s.Revision, Failure: s.Failure,
			Verdict: s.Verdict,
		}
	}
	r.observe(ctx, w.client, state)
}
