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

	"nodelet.dev/nodelet/internal/pod"
)

// maxProbeAttempts is the number of attempts per period for a probe that returns an error.
const maxProbeAttempts = 3

// repeatInterval is the pause between the repetitions of a failed first readiness probe; see repeatsFirstRun.
const repeatInterval = time.Second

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
	period    time.Duration

	// ip is the latest address from Set. That of a host network pod changes with the node's.
	ip atomic.Pointer[string]

	counter Counter
	result  ProbeResult
}

func seconds(n int32) time.Duration { return time.Duration(n) * time.Second }

func (m *Manager) newWorker(p *corev1.Pod, t *ProbeTarget, inbox Inbox) *worker {
	probe := t.Probe()
	w := &worker{
		m: m, pod: p, target: *t, inbox: inbox, sem: m.networkSem, result: t.Known,
		timeout: seconds(max(probe.TimeoutSeconds, 1)), period: seconds(max(probe.PeriodSeconds, 1)),
	}
	if probe.Exec != nil {
		w.sem = m.execSem
	}
	w.prober, w.proberErr = m.newProber(t, w.timeout)
	return w
}

// run probes periodically until the result is final or ctx is cancelled. Periods missed during a slow run are skipped.
func (w *worker) run(ctx context.Context) {
	next := time.Now().Add(w.initialDelay())
	for first := true; sleepUntil(ctx, next); first = false {
		run := w.doProbe(ctx)
		if ctx.Err() != nil {
			return // discard the result of an interrupted run
		}
		w.report(run)
		r := run.result
		if first && !countsFirstRun(&w.target, r) {
			r = None
		}
		if w.recordResult(r) {
			return
		}
		periodEnd := next.Add(w.period)
		next = periodEnd
		if late := time.Since(next); late > 0 {
			next = next.Add(late.Truncate(w.period) + w.period)
		}
		if first && repeatsFirstRun(w.pod, &w.target, r) && w.repeatUntilSuccess(ctx, periodEnd) {
			next = time.Now().Add(w.period) // the successes that successThreshold counts stay a period apart
		}
	}
}

// repeatUntilSuccess repeats a probe until it succeeds, and then records the success. The failures do not count, and
// appear in no event or metric. It gives up at the deadline, so that a slow repetition does not delay the next regular run.
func (w *worker) repeatUntilSuccess(ctx context.Context, deadline time.Time) bool {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	for time.Until(deadline) > repeatInterval && sleepUntil(ctx, time.Now().Add(repeatInterval)) {
		if run := w.doProbe(ctx); run.result.passes() {
			w.report(run)
			w.recordResult(run.result)
			return true
		}
	}
	return false
}

// sleepUntil returns true at the given time, or false as soon as ctx is done.
func sleepUntil(ctx context.Context, at time.Time) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(time.Until(at)):
		return true
	}
}

// initialDelay returns the remainder of initialDelaySeconds. After an agent restart it adds jitter, so that not all
// probes run at once, except to those whose first result the pod is waiting for.
func (w *worker) initialDelay() time.Duration {
	delay := max(seconds(w.target.Probe().InitialDelaySeconds)-w.target.Age, 0)
	lastResult, predatesAgent := w.target.Known, w.target.Inherited
	awaitsFirstResult := w.target.Kind != pod.Liveness && lastResult == pod.NoResult
	if delay == 0 && predatesAgent && !awaitsFirstResult {
		return jitter(w.period)
	}
	return delay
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

// report records the metrics of a run, and an event unless the run was a plain success.
func (w *worker) report(run probeRun) {
	r, output, err := run.result, run.output, run.err
	w.m.opts.Observe(w.pod, w.target.Container.Name, w.target.Kind, r, run.took)
	switch {
	case pod.ClassOf(err) == pod.ClassUnavailable:
		// An unavailable runtime is reported once for the node, not for each pod.
		klog.V(2).InfoS("Cannot probe a container while the runtime is unavailable", "pod", klog.KObj(w.pod),
			"container", w.target.Container.Name, "err", err)
	case err != nil:
		w.recordEvent(reasonUnhealthy, "probe errored and resulted in unknown state: "+err.Error())
	case r.fails():
		w.recordEvent(reasonUnhealthy, "probe failed: "+output)
	case r == Warning:
		w.recordEvent(reasonWarning, "probe warning: "+output)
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

func (w *worker) recordEvent(reason, message string) {
	w.m.opts.Event(w.pod, Event{
		Container: w.target.Container.Name, Reason: reason,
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
