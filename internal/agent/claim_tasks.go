package agent

import (
	"context"
	"slices"

	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/controller"
)

// claimTasks copies, restores and removes the copies of claims outside the sync loop. Each task has its own goroutine, which may
// hang on a failing disk. The fields belong to the sync loop.
type claimTasks struct {
	group   *group
	run     func(context.Context, claims.Task) claims.Result
	cancels map[claims.Task]context.CancelFunc
	done    chan controller.ClaimTaskDone
}

func newClaimTasks(g *group, run func(context.Context, claims.Task) claims.Result) *claimTasks {
	return &claimTasks{group: g, run: run, cancels: map[claims.Task]context.CancelFunc{}, done: make(chan controller.ClaimTaskDone)}
}

// RunClaimTasks implements executor.Node.
func (t *claimTasks) RunClaimTasks(tasks []claims.Task) {
	for task, cancel := range t.cancels {
		if !slices.Contains(tasks, task) {
			cancel()
			delete(t.cancels, task)
		}
	}
	for _, task := range tasks {
		if t.cancels[task] == nil {
			t.cancels[task] = t.start(task)
		}
	}
}

func (t *claimTasks) start(task claims.Task) context.CancelFunc {
	ctx, cancel := context.WithCancel(t.group.ctx)
	t.group.wait.Go(func() {
		result := t.run(ctx, task)
		if ctx.Err() != nil {
			return // the next agent repeats a task that the shutdown has interrupted
		}
		select {
		case t.done <- controller.ClaimTaskDone{Task: task, Result: result}:
		case <-ctx.Done():
		}
	})
	return cancel
}
