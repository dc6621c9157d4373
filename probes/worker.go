package probes

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"golang.org/x/sync/semaphore"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/probetiming"
)

// maxProbeAttempts is the number of attempts per period for a probe that returns an error.
const maxProbeAttempts = 3

// maxMessageBytes limits the length of an event message.
const maxMessageBytes = 1 << 10

// The kubelet's event reasons.
const (
	reasonUnhealthy = "Unhealthy"
	reasonWarning   = "ProbeWarning"
)

// prober runs a probe once. The output is used in events. An error means that the probe could not be run.
type prober interface {
	probe(ctx context.Context) (r Result, output string, err error)
}

// worker runs one probe of one container instance. All fields except ip belong to the goroutine of run.
type worker struct {
	m         *Manager
	pod       *corev1.Pod
	target    ProbeTarget
	inbox     Inbox
	sem       *semaphore.Weighted
	prober    prober
	proberErr error // set if the probe is invalid
	timeout   time.Duration

	// ip is the latest address from Set. The address of a host network pod changes with the node's address.
	ip atomic.Pointer[string]

	counter Counter
	result  ProbeResult
}

func (m *Manager) newWorker(p *corev1.Pod, t *ProbeTarget, inbox Inbox) *worker {
	w := &worker{m: m, pod: p, target: *t, inbox: inbox, sem: m.networkSem, result: t.Known, timeout: probetiming.Timeout(t)}
	if t.Probe().Exec != nil {
		w.sem = m.execSem
	}
	w.prober, w.proberErr = m.newProber(t, w.timeout)
	return w
}

// run probes periodically until the result is final or ctx is cancelled.
func (w *worker) run(ctx context.Context) {
	schedule := probetiming.New(w.pod, &w.target, time.Now(), jitter)
	for host.Sleep(ctx, time.Until(schedule.Due())) {
		run := w.doScheduledProbe(ctx, &schedule)
		if ctx.Err() != nil {
			return // discard the result of an interrupted run
		}
		use, early := schedule.Finish(time.Now(), run.result.outcome())
		if use != probetiming.Discard {
			w.report(run)
		}
		if early != NoResult {
			w.inbox.PutProbeResults(w.target.EarlyResults(early))
		}
		if use == probetiming.Count && w.recordResult(run.result) {
			return
		}
	}
}

// doScheduledProbe runs the probe once, within the schedule's deadline.
func (w *worker) doScheduledProbe(ctx context.Context, schedule *probetiming.Schedule) probeRun {
	if w.target.Provisional && w.target.Probe().Exec != nil {
		ctx = w.m.ctx // the container outlives this worker, so the command is not killed; see [probetiming.Schedule.Deadline]
	}
	if deadline, ok := schedule.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline)
		defer cancel()
	}
	return w.doProbe(ctx)
}

// probeRun is the outcome of one run. If the probe could not be run, result is None, and err says why.
type probeRun struct {
	result Result
	output string
	err    error
	took   time.Duration
}

// doProbe runs the probe once, as soon as the limit on concurrent probes allows.
func (w *worker) doProbe(ctx context.Context) probeRun {
	if err := w.sem.Acquire(ctx, 1); err != nil {
		return probeRun{err: err}
	}
	defer w.sem.Release(1)
	start := time.Now()
	r, output, err := w.probeWithRetries(ctx)
	return probeRun{result: r, output: output, err: err, took: time.Since(start)}
}

// report records the metrics of a run, and an event for a failure, a warning, or an error that is not an outage of the runtime.
func (w *worker) report(run probeRun) {
	r, output, err := run.result, run.output, run.err
	if r == rejection {
		r = Failure
	}
	w.m.opts.Observe(w.pod, w.target.Container.Name, w.target.Kind, r, run.took)
	switch {
	case pod.ClassOf(err) == pod.ClassUnavailable:
		// An unavailable runtime is reported once for the node, not for each pod.
		klog.V(2).InfoS("Cannot probe a container while the runtime is unavailable", "pod", klog.KObj(w.pod),
			"container", w.target.Container.Name, "err", err)
	case err != nil:
		w.recordEvent(run, reasonUnhealthy, "probe errored and resulted in unknown state: "+err.Error())
	case r.fails():
		w.recordEvent(run, reasonUnhealthy, "probe failed: "+output)
	case r == Warning:
		w.recordEvent(run, reasonWarning, "probe warning: "+output)
	default:
	}
}

func (w *worker) probeWithRetries(ctx context.Context) (r Result, output string, err error) {
	if ip := w.ip.Load(); ip != nil && *ip != w.target.IP {
		w.target.IP = *ip
		w.prober, w.proberErr = w.m.newProber(&w.target, w.timeout)
	}
	if w.proberErr != nil {
		return None, "", w.proberErr
	}
	for range maxProbeAttempts {
		r, output, err = w.prober.probe(ctx)
		if err == nil || ctx.Err() != nil {
			return r, output, err
		}
		if pod.ClassOf(err) == pod.ClassUnavailable {
			break // retry in the next period
		}
	}
	return None, "", err
}

func (w *worker) recordEvent(run probeRun, reason, message string) {
	w.m.opts.Event(w.pod, Event{
		Container: w.target.Container.Name, Reason: reason, Kind: w.target.Kind, Output: run.output, Err: run.err,
		Message: truncate(fmt.Sprintf("%s %s", w.target.Kind, message), maxMessageBytes),
	})
}

// recordResult applies the thresholds, publishes a changed result, and reports whether the result is final.
func (w *worker) recordResult(r Result) (final bool) {
	counter, result := Count(w.counter, r, w.target.Probe(), w.result)
	w.counter = counter
	if result != w.result {
		w.result = result
		w.inbox.PutProbeResults(w.target.Results(result))
	}
	return Decided(w.target.Kind, result)
}

// truncate returns at most limit bytes of text, as valid UTF-8.
func truncate(text string, limit int) string {
	text = strings.ToValidUTF8(text, "\uFFFD")
	if len(text) <= limit {
		return text
	}
	for limit > 0 && !utf8.RuneStart(text[limit]) {
		limit--
	}
	return text[:limit]
}

// failureResult distinguishes a timeout from other failures.
func failureResult(ctx context.Context, err error) Result {
	if timedOut(ctx, err) {
		return Timeout
	}
	return Failure
}

func timedOut(ctx context.Context, err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(ctx.Err(), context.DeadlineExceeded)
}
