package sim

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"runtime/debug"
	"time"

	"nodelet.dev/nodelet/internal/host/sched"
	"nodelet.dev/nodelet/internal/pod"
)

// scheduler implements sched.Scheduler for one agent process. Its goroutines are coroutines that the simulator's event
// loop resumes, so only one runs at a time and the seed decides their order.
type scheduler struct {
	w       *simulation
	tasks   []*task
	idle    []*task // reused, because growing a new stack dominates a short task
	current *task
	signals []*signal // in the order of their creation, since the last worker started
	killed  bool
}

type task struct {
	f     func()
	next  func() (struct{}, bool)
	stop  func()
	yield func(struct{}) bool

	// While the task is blocked, onCancel is called once ctx is done.
	ctx      context.Context //nolint:containedctx // of the blocked call
	onCancel func()
	// call is the action that the task runs, if any.
	call actionCall
}

// processKilled unwinds the code of a killed agent.
type processKilled struct{}

// untilKilled runs code of the agent. It preserves the stack of a panic, which leaving a coroutine would lose.
func untilKilled(f func()) {
	defer func() {
		switch r := recover().(type) {
		case nil, processKilled:
		case violation:
			panic(r)
		default:
			panic(violation{fmt.Sprintf("panic: %v\n%s", r, debug.Stack())})
		}
	}()
	f()
}

func (s *scheduler) Now() time.Time { return s.w.monotonic() }

func (s *scheduler) Go(f func()) {
	if len(s.idle) == 0 {
		s.idle = append(s.idle, s.newTask())
	}
	t := s.idle[len(s.idle)-1]
	s.idle = s.idle[:len(s.idle)-1]
	t.f = f
	s.resume(t, 0)
}

func (s *scheduler) newTask() *task {
	t := &task{}
	t.next, t.stop = iter.Pull(func(yield func(struct{}) bool) {
		t.yield = yield
		untilKilled(func() {
			for {
				t.f()
				s.idle = append(s.idle, t)
				s.block(context.Background(), nil)
			}
		})
	})
	s.tasks = append(s.tasks, t)
	return t
}

// resume runs a task after a delay, until it blocks again.
func (s *scheduler) resume(t *task, delay time.Duration) {
	s.w.after(delay, func() {
		if s.killed {
			return
		}
		s.current, t.onCancel = t, nil
		t.next()
		s.current = nil
		s.pollContexts()
		s.w.agent.pollChannels()
	})
}

// block suspends the current task until it is resumed.
func (s *scheduler) block(ctx context.Context, onCancel func()) {
	t := s.current
	t.ctx, t.onCancel = ctx, onCancel
	if !t.yield(struct{}{}) {
		panic(processKilled{})
	}
}

// pollContexts replaces context.AfterFunc, whose goroutines would run in no repeatable order.
func (s *scheduler) pollContexts() {
	for _, t := range s.tasks {
		if onCancel := t.onCancel; onCancel != nil && t.ctx.Err() != nil {
			t.onCancel = nil
			onCancel()
		}
	}
}

func (s *scheduler) WithTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	s.w.after(timeout, func() {
		if !s.killed && ctx.Err() == nil {
			cancel(context.DeadlineExceeded)
			s.pollContexts()
		}
	})
	return ctx, func() { cancel(nil) }
}

// await turns a request to the model into a blocking call.
func (s *scheduler) await(ctx context.Context, request func(calls *callScope, reply func(error))) (err error) {
	t, calls := s.current, &callScope{cancelled: ctx.Err() != nil}
	request(calls, func(result error) {
		err = result
		s.resume(t, 0)
	})
	s.block(ctx, func() {
		if errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
			calls.cancel(pod.ClassDeadline)
		}
		calls.cancel(pod.ClassCancelled)
	})
	return err
}

func (s *scheduler) kill() {
	s.killed = true
	for _, t := range s.tasks {
		t.stop()
	}
}

func (s *scheduler) NewSignal() sched.Signal {
	g := &signal{s: s}
	s.signals = append(s.signals, g)
	return g
}

type signal struct {
	s        *scheduler
	notified bool
	waiter   *task
	waits    int // identifies the current timeout
	// onWake is called once, before Wait next returns.
	onWake []func()
}

func (g *signal) Notify() {
	g.notified = true
	g.wake()
}

// wake takes a random time, in which further notifications coalesce.
func (g *signal) wake() {
	if g.waiter != nil {
		g.s.resume(g.waiter, g.s.w.between(time.Microsecond, time.Millisecond))
		g.waiter = nil
	}
}

func (g *signal) Wait(ctx context.Context, timeout time.Duration) (notified bool) {
	g.waiter = g.s.current
	g.waits++
	wait := g.waits
	if g.notified {
		g.wake()
	} else if timeout != sched.Forever {
		g.s.w.after(timeout, func() {
			if wait == g.waits && g.waiter != nil && !g.s.killed {
				g.s.w.countWakeup()
				g.wake()
			}
		})
	}
	g.s.block(ctx, g.wake)
	for _, f := range g.onWake {
		f()
	}
	notified, g.notified, g.onWake = g.notified, false, nil
	return notified
}
