package logs

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/node/logs/logfile"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/telemetry/events"
)

// failuresToReport is how many times in a row a log cannot be rotated before there is an event: a
// container that has just ended, which is not known yet, cannot reopen its log either.
const failuresToReport = 2

// Rotator rotates the logs of the containers that run.
type Rotator struct {
	logs   *Manager
	config *config.Current
	events *events.Log
	reopen func(ctx context.Context, containerID string) error

	// known is what is remembered of the instances that run, by ID. It belongs to the goroutine
	// of Run.
	known map[string]logState
}

// logState is what is remembered of the log of an instance.
type logState struct {
	// tidied says that it was brought in order since the agent started.
	tidied bool
	// absent says that the runtime was asked to reopen it and there is no file all
	// the same: some write their logs elsewhere, and are not asked again.
	absent bool
	// failures is how often in a row it could not be rotated.
	failures int
}

// runningLog is the log of a container that runs.
type runningLog struct {
	pod       *corev1.Pod
	container *pod.Container
	path      string
}

// NewRotator returns a Rotator. reopen has the runtime open the log of a container anew.
func (m *Manager) NewRotator(c *config.Current, e *events.Log, reopen func(ctx context.Context, containerID string) error) *Rotator {
	return &Rotator{logs: m, config: c, events: e, reopen: reopen, known: map[string]logState{}}
}

// Run works until ctx ends.
func (r *Rotator) Run(ctx context.Context) error {
	changed := r.config.Notify(make(chan struct{}, 1))
	for {
		timer := time.NewTimer(r.config.Load().ContainerLogMonitorInterval.Duration)
		select {
		case <-ctx.Done():
			timer.Stop()
			return nil
		case <-changed:
			timer.Stop()
			continue
		case <-timer.C:
		}
		r.round(ctx, r.config.Load())
	}
}

// round looks at every log once.
func (r *Rotator) round(ctx context.Context, cfg *config.Configuration) {
	size, rotated := cfg.ContainerLogMaxBytes()
	logs := r.running()
	if !rotated {
		logs = nil
	}
	policy := logfile.Policy{MaxBytes: size, MaxFiles: int(cfg.ContainerLogMaxFiles)}
	states := make([]logState, len(logs))
	var workers sync.WaitGroup
	var taken atomic.Int64
	for range min(int(cfg.ContainerLogMaxWorkers), len(logs)) {
		workers.Go(func() {
			for i := taken.Add(1) - 1; i < int64(len(logs)); i = taken.Add(1) - 1 {
				states[i] = r.check(ctx, logs[i], policy, r.known[logs[i].container.ID])
			}
		})
	}
	workers.Wait()
	next := make(map[string]logState, len(logs))
	for i := range logs {
		next[logs[i].container.ID] = states[i]
	}
	r.known = next
}

// check rotates one log if that is due. One that is looked at for the first time
// is brought in order, whatever an agent before this one left.
func (r *Rotator) check(ctx context.Context, l runningLog, policy logfile.Policy, st logState) logState {
	if st.absent && missing(l.path) {
		return st
	}
	rotator := logfile.Rotator{
		Policy: policy, Now: time.Now(),
		Reopen: func(ctx context.Context) error { return r.reopen(ctx, l.container.ID) },
	}
	acted, err := rotator.Check(ctx, l.path)
	if err == nil && acted {
		klog.V(2).InfoS("The log of a container was rotated", "pod", klog.KObj(l.pod), "container", l.container.Name, "path", l.path)
	}
	if err == nil && !st.tidied {
		err = rotator.Tidy(ctx, l.path)
	}
	if err != nil {
		return r.recordFailure(ctx, l, st, err)
	}
	return logState{tidied: true, absent: acted && missing(l.path)}
}

// recordFailure makes an event of what goes on failing.
func (r *Rotator) recordFailure(ctx context.Context, l runningLog, st logState, err error) logState {
	switch pod.ClassOf(err) {
	case pod.ClassUnavailable, pod.ClassDeadline:
		return st // that the runtime does not answer is told once, on the node
	case pod.ClassNotFound:
		return st // the container is gone, which its worker is about to learn
	default:
	}
	if ctx.Err() != nil {
		return st
	}
	st.failures++
	if st.failures == failuresToReport {
		r.events.Pod(l.pod, l.container.Name, corev1.EventTypeWarning, "FailedLogRotation", err.Error())
	}
	return st
}

func missing(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// running returns the logs of the containers that run, by what is known of them.
func (r *Rotator) running() []runningLog {
	var out []runningLog
	for _, report := range r.logs.pods.Started() {
		for i := range report.Observed.Containers {
			if c := &report.Observed.Containers[i]; c.State == pod.StateRunning {
				out = append(out, runningLog{pod: report.Pod, container: c, path: r.logs.path(report.Pod, *c)})
			}
		}
	}
	return out
}
