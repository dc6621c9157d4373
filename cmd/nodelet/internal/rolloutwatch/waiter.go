package rolloutwatch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// Waiter polls the agent until rollouts have finished.
type Waiter struct {
	client *client.Client
	// out gets the progress. errOut is where the caller prints the error of the wait.
	out, errOut io.Writer
	Once        bool // print the current state and return
	// AppliedDir is the directory that apply has just changed, and AppliedAt is when. Both are zero for other commands.
	AppliedDir string
	AppliedAt  time.Time
	// NewTemplates and RestartedByValues are from the [manifests.Plan] of that apply.
	NewTemplates, RestartedByValues map[manifests.Ref]bool

	rollouts []*watchedRollout
	// latest has all rollouts of the last poll, whether they are watched or not.
	latest         map[manifests.Ref]agentapi.Rollout
	timeout        time.Duration
	agentResponded bool
	synced         bool   // the agent has read the manifests since the wait began
	pendingReason  string // why the last poll had no result
}

// NewWaiter returns a Waiter for the command's agent and streams.
func NewWaiter(cmd *cobra.Command) *Waiter {
	return &Waiter{client: cli.ClientFor(cmd), out: cmd.OutOrStdout(), errOut: cmd.ErrOrStderr()}
}

// Wait returns when every rollout is complete or held (for example, paused), or one has failed. A timeout of 0 means no
// limit.
func (w *Waiter) Wait(ctx context.Context, refs []manifests.Ref, timeout time.Duration) error {
	w.timeout = timeout
	for _, ref := range refs {
		w.watch(ref)
	}
	began := time.Now()
	err := cli.WaitFor(ctx, timeout, w.poll)
	if w.hasFailure() {
		w.awaitRollbacks(ctx, began, timeout)
		if errors.Is(err, cli.ErrTimeout) {
			err = nil
		}
		return errors.Join(w.errorsOfFailed(ctx), w.errorsOfUnfinished(ctx, true), err)
	}
	if !errors.Is(err, cli.ErrTimeout) {
		return err
	}
	if w.pendingReason != "" || !w.synced {
		return fmt.Errorf("%w after %s: %s", err, timeout, cmp.Or(w.pendingReason, "the agent has not responded"))
	}
	return errors.Join(fmt.Errorf("%w after %s; the rollout continues", err, timeout), w.errorsOfUnfinished(ctx, false))
}

func (w *Waiter) watch(ref manifests.Ref) {
	w.rollouts = append(w.rollouts, newWatchedRollout(ref))
}

func (w *Waiter) watches(ref manifests.Ref) bool {
	return slices.ContainsFunc(w.rollouts, func(r *watchedRollout) bool { return r.ref == ref })
}

// watchDependents adds the rollouts that have an applied ConfigMap or Secret as an input.
func (w *Waiter) watchDependents(all []agentapi.Rollout) {
	isApplied := func(in agentapi.RolloutInput) bool {
		return w.watches(manifests.NewRef(in.Kind, in.Namespace, in.Name))
	}
	for _, s := range all {
		if ref := manifests.NewRef(s.Kind, s.Namespace, s.Name); slices.ContainsFunc(s.Inputs, isApplied) && !w.watches(ref) {
			w.watch(ref)
		}
	}
}

func (w *Waiter) poll(ctx context.Context) (done bool, err error) {
	list, err := w.fetch(ctx)
	if err != nil {
		return false, err
	}
	if list.Pending != "" {
		return false, w.reportPending(list.Pending)
	}
	states := client.RolloutsByRef(list.Items)
	w.latest = states
	if !w.synced {
		w.watchDependents(list.Items) // a rollout that starts later has another cause
		w.skipComplete(states)
	}
	w.synced, done = true, true
	for _, r := range w.rollouts {
		switch state, found := states[r.ref]; {
		case found:
			err = errors.Join(err, w.update(ctx, r, state))
			done = done && state.Phase != apps.RolloutProgressing
		case w.AppliedDir != "" && r.state.Phase == "": // the object has no rollout, such as a ConfigMap or a skipped Helm hook
		case list.Partial && w.hasFailure():
			return true, err
		case list.Partial:
			return false, cmp.Or(err, w.reportPending(r.ref.String()+" is not known yet: a source has not been read"))
		case r.state.Phase != "":
			return false, w.removedError(r)
		default:
			return false, fmt.Errorf("%s not found", r.ref)
		}
	}
	w.pendingReason = ""
	return done || w.Once || w.hasFailure(), err
}

func (w *Waiter) hasFailure() bool {
	return slices.ContainsFunc(w.rollouts, (*watchedRollout).hasFailed)
}

// skipComplete keeps a terminal from showing the rollouts that are complete from the start, unless all are. "successfully rolled out"
// would suggest that their pods have restarted.
func (w *Waiter) skipComplete(states map[manifests.Ref]agentapi.Rollout) {
	isUnfinished := func(r *watchedRollout) bool {
		state, found := states[r.ref]
		return found && state.Phase != apps.RolloutComplete
	}
	if !slices.ContainsFunc(w.rollouts, isUnfinished) {
		return
	}
	for _, r := range w.rollouts {
		if state := states[r.ref]; state.Phase == apps.RolloutComplete {
			r.progress.next(state, time.Now())
		}
	}
}

// fetch returns the rollouts, or a pending list while the agent restarts.
func (w *Waiter) fetch(ctx context.Context) (list agentapi.RolloutList, err error) {
	list, err = w.client.Rollouts(ctx, !w.synced)
	switch {
	case ctx.Err() != nil:
		return list, ctx.Err()
	case client.IsUnavailable(err) && (w.agentResponded || w.AppliedDir != ""):
		return agentapi.RolloutList{Pending: "the agent is not reachable at " + w.client.Socket}, nil
	case err != nil:
		return list, err
	case list.Pending == "" && w.AppliedDir != "" && !host.SameFile(w.AppliedDir, list.ManifestDir):
		return list, fmt.Errorf("cannot wait: the agent at %s does not read %s; check --run-dir", w.client.Socket, w.AppliedDir)
	}
	w.agentResponded = true
	return list, nil
}

func (w *Waiter) reportPending(why string) error {
	if w.Once {
		return errors.New(why)
	}
	if why != w.pendingReason {
		w.print("Waiting: " + why)
	}
	w.pendingReason = why
	return nil
}

// print prints lines of progress.
func (w *Waiter) print(text string) {
	for line := range strings.Lines(text) {
		cli.PrintSentence(w.out, strings.TrimSuffix(line, "\n"))
	}
}

// update prints a changed state, except for a failure, which ends the wait.
func (w *Waiter) update(ctx context.Context, r *watchedRollout, state agentapi.Rollout) error {
	before, isTerminal := r.state, cli.WidthOf(w.out) > 0
	r.observe(ctx, w.client, state)
	switch {
	case r.hasFailed():
		return nil
	case w.AppliedDir != "" && before.Phase != "" && before.Revision != state.Revision:
		return w.supersededError(r, before.Release)
	case isTerminal && w.isUndisturbed(state): // a note says so instead
	case isTerminal && !w.Once:
		if news := r.progress.next(state, time.Now()); news != "" {
			w.print(r.ref.String() + printable.Line(news))
		}
	case ProgressLine(before) != ProgressLine(state):
		w.print(r.ref.String() + " " + printable.Line(ProgressLine(state)))
	}
	if state.Warning != "" && state.Warning != before.Warning {
		cli.PrintLabeled(w.out, "Warning:", r.ref.String()+": "+printable.Line(state.Warning))
	}
	w.printFaults(r)
	return nil
}

// printFaults prints what is new about the pod that a rollout waits for.
func (w *Waiter) printFaults(r *watchedRollout) {
	w.print(r.newCause(time.Now()) + r.newCrash(cli.WidthOf(w.out) > 0))
	if !w.Once && r.state.Phase == apps.RolloutProgressing {
		w.print(r.newMissingImage(w.timeout) + r.newCrashLoop(w.timeout))
	}
}

// HiddenVolumes returns a warning for each watched object whose data does not reach its volume. Such a rollout succeeds, and the
// mistake is cheapest to correct before there is any data.
func (w *Waiter) HiddenVolumes(ctx context.Context) (warnings []string) {
	if !w.synced {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, client.QueryTimeout)
	defer cancel()
	status, _ := w.client.Status(ctx) // the agent reports the problem in any case
	for _, p := range status.ActiveProblems {
		isWatched := slices.ContainsFunc(w.rollouts, func(r *watchedRollout) bool { return r.ref.String() == p.Object })
		if p.Kind == apps.ProblemHiddenVolume && isWatched {
			warnings = append(warnings, p.Object+": "+p.Cause+"; "+p.Remedy)
		}
	}
	return warnings
}
