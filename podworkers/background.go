package podworkers

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// preStopSlack is how long a preStop hook can outlive its grace period. The hook normally ends a second earlier with its container,
// unless the pod cannot be inspected or the stop is slow.
const preStopSlack = plan.MinimumGracePeriod + time.Second

// backgroundState tracks image pulls, hooks, graceful stops and checks. These tasks keep running after the sync that started them.
type backgroundState struct {
	desired    []*task // the tasks that the last sync queued and that have not completed
	running    []*runningTask
	started    map[string]bool // the IDs of the containers whose hook or stop has started
	stopCounts map[string]int  // by container ID, how often a stop succeeded but left the container running
}

type runningTask struct {
	*task
	cancel   context.CancelFunc
	deadline Timestamp // the end of a stop's grace period
	obsolete bool      // a later sync no longer queued this task
	overdue  bool      // a preStop hook that is still running when the stop of its container begins
}

// sameTarget reports whether two tasks apply the same operation to the same container. Such tasks never run concurrently.
func (t *task) sameTarget(other *task) bool {
	return t.Op == other.Op && t.Container == other.Container && (t.Op == plan.OpPullImage || t.ID == other.ID)
}

// sameWork reports whether a task does the work of an action. An early pull continues when its container's turn has come.
func (t *task) sameWork(a Action) bool {
	a.Early = t.Early
	return t.Action == a
}

// leavesContainersAlone reports whether a task is a pull or a check of data. Such a task needs no flush, and can be abandoned at any time.
func (t *task) leavesContainersAlone() bool {
	return t.Op == plan.OpPullImage || t.Op == plan.OpCheckData
}

// isHookBefore reports whether t is the preStop hook of the container that another task stops.
func (t *task) isHookBefore(other *task) bool {
	return t.Op == plan.OpPreStop && other.Op == plan.OpStopContainer && t.ID == other.ID
}

// syncBackground cancels the tasks that are no longer desired and starts the desired tasks that are not running.
func (w *podWorker) syncBackground(ctx context.Context, desired []*task) {
	w.background.desired = desired
	for _, t := range w.background.running {
		switch i := slices.IndexFunc(desired, t.sameTarget); {
		case slices.ContainsFunc(desired, t.isHookBefore):
			t.overdue = true // as with the kubelet, the hook continues until its container exits
		case i < 0, t.leavesContainersAlone() && !t.sameWork(desired[i].Action):
			t.obsolete = true
			t.cancel()
		case t.Op == plan.OpStopContainer && t.deadline.Until(w.now) > time.Duration(desired[i].GraceSeconds+1)*time.Second:
			t.cancel() // the next sync repeats the stop with the shorter grace period
		}
	}
	maps.DeleteFunc(w.background.stopCounts, func(id string, _ int) bool {
		c, exists := w.cache.status.ByID(id)
		return !exists || !c.Live()
	})
	w.startBackground(ctx)
}

// startBackground starts the desired tasks that are not running. Hooks and stops wait until the pod's state is on disk.
func (w *podWorker) startBackground(ctx context.Context) {
	for _, t := range w.background.desired {
		running := slices.ContainsFunc(w.background.running, func(r *runningTask) bool { return r.sameTarget(t) })
		if !running && (t.leavesContainersAlone() || w.mayActWithoutFlush()) {
			w.startTask(ctx, t)
		}
	}
}

func (w *podWorker) startTask(ctx context.Context, queued *task) {
	scheduler := w.config.Scheduler
	t := &runningTask{task: queued, deadline: w.now.Add(time.Duration(queued.GraceSeconds) * time.Second)}
	w.background.running = append(w.background.running, t)
	if t.Op == plan.OpPreStop {
		ctx, t.cancel = scheduler.WithTimeout(ctx, w.podState.Container(t.Container).PreStop.Until.Until(w.now)+preStopSlack)
	} else {
		ctx, t.cancel = context.WithCancel(ctx)
	}
	done := func([]ActionResult) {}
	if !t.leavesContainersAlone() {
		w.background.started[t.ID] = true
		ctx, done = w.config.OnBatch(ctx, Batch{Pod: w.pod, Phase: w.podState.Phase, Actions: []Action{t.Action}, Background: true})
	}
	w.goroutines.Go(func() {
		defer t.cancel()
		err := t.run(ctx)
		done([]ActionResult{{Action: t.Action, Err: err}})
		finishedAt := scheduler.Now()
		w.updates.complete(func() { w.applyTaskResult(t, finishedAt, err) })
	})
}

// applyTaskResult records the result of a task. Only a later sync can start the task again.
func (w *podWorker) applyTaskResult(t *runningTask, finishedAt time.Time, err error) {
	b := &w.background
	b.running = slices.DeleteFunc(b.running, func(r *runningTask) bool { return r == t })
	b.desired = slices.DeleteFunc(b.desired, t.sameTarget)
	if t.invalidatesStatus(err) {
		// The other tasks were computed from a status that is now stale (invariant INV-13).
		w.cache.requireInspection(finishedAt)
		w.cache.noteOutage(err)
		b.desired = nil
	}
	if t.Op == plan.OpStopContainer && err == nil {
		err = b.countStop(t.ID)
	}
	interrupted := w.exiting && pod.ClassOf(err) == pod.ClassCancelled
	// The planner has already recorded the end of an overdue hook. Its result must not repeat the hook or extend the grace period.
	if t.overdue || t.obsolete && (interrupted || t.leavesContainersAlone()) {
		return
	}
	if interrupted {
		if rec, restarts := plan.InterruptHook(w.podState, w.pod, t.Action); restarts {
			w.podState = rec
			w.recordEvent(hookWarning(t.Action, "was interrupted because nodelet is shutting down; the container restarts when nodelet is back"))
		}
		return
	}
	if w.exiting && t.Op == plan.OpPreStop && !t.obsolete { // only the next agent can deliver the stop signal
		w.podState = plan.PostponeGracePeriod(w.podState, t.Container)
	}
	result := t.result(err)
	w.podState = plan.ApplyResults(w.podState, []ActionResult{result}, w.config.Limits(), w.now)
	if t.Op == plan.OpPullImage && err == nil {
		w.recordEvent(pulledEvent(t.Action, t.image))
	} else {
		w.recordEvent(resultEvent(result))
	}
}

// invalidatesStatus reports whether the pod must be inspected after a task has ended with err. After a preStop hook has met an
// outage, the inspection holds back the next plan, and thus the new grace period, until the runtime is back.
func (t *task) invalidatesStatus(err error) bool {
	metOutage := errors.Is(err, plan.ErrNotDelivered) || errors.Is(err, plan.ErrInterrupted)
	return t.Op == plan.OpStopContainer || t.Op == plan.OpPreStop && metOutage
}

// countStop counts a stop that the runtime reported as successful. If the same container needs more than maxRepeats stops,
// countStop returns an error, so that the planner escalates to a kill.
func (b *backgroundState) countStop(id string) error {
	if b.stopCounts[id]++; b.stopCounts[id] <= maxRepeats {
		return nil
	}
	return pod.Errorf(pod.ClassDeadline, "", "container %s is still running although the container runtime reported it stopped", id)
}

func (b *backgroundState) cancelPullsAndChecks() {
	for _, t := range b.running {
		if t.leavesContainersAlone() {
			t.cancel()
		}
	}
}
