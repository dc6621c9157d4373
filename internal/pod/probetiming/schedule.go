// Package probetiming decides when a probe runs, and which runs count. It is pure, so that the prober and the simulator
// follow the same rules.
package probetiming

import (
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// Until its first success, a failed probe is repeated between its regular runs; see awaitsStart. The pause grows with the time since
// the first run, so a started program is found at most a tenth late, and the repetitions end after ten periods.
const (
	pauseDivisor = 10
	minPause     = 20 * time.Millisecond
	// execPauseFactor keeps the repetitions of an exec probe, which starts a process, from taking the CPU of the starting program.
	execPauseFactor = 5
	// A server may count the requests that it rejects toward a rate limit. So they are few, and spread over the usual warm-up.
	maxRejections       = 8
	pauseAfterRejection = 500 * time.Millisecond
)

// Outcome is how one run of a probe ended.
type Outcome uint8

// The outcomes. Unknown means that the probe could not be run. Rejection is a failure in which an HTTP server has answered.
const (
	Unknown Outcome = iota
	Success
	Failure
	Rejection
)

// Use says what the prober does with the outcome of a run.
type Use uint8

const (
	// Count applies the outcome to the thresholds, and reports it in events and metrics.
	Count Use = iota
	// ReportOnly reports the outcome, but does not apply it to the thresholds.
	ReportOnly
	// Discard does neither.
	Discard
)

// Schedule times the runs of one probe of one container instance.
type Schedule struct {
	period              time.Duration
	ignoresFirstFailure bool
	isExec              bool
	isProvisional       bool
	needsSeveralPasses  bool
	repeatsFailures     bool
	// quickUntil ends the time in which a repetition that passes counts as a regular run.
	quickUntil time.Time

	hasRun      bool // whether a regular run has ended
	passedEarly bool // whether an early pass is in effect
	rejections  int
	firstRun    time.Time
	regularRun  time.Time // when the next regular run is due
	repetition  time.Time // when the next run is due if it is not regular, or zero
}

// New returns the schedule of a probe that starts now. jitter returns a random duration below its argument.
func New(p *corev1.Pod, t *pod.ProbeTarget, now time.Time, jitter func(time.Duration) time.Duration) Schedule {
	first := now.Add(initialDelay(t, jitter))
	s := Schedule{
		period:              period(t),
		ignoresFirstFailure: ignoresFirstFailure(t),
		isExec:              t.Probe().Exec != nil,
		isProvisional:       t.Provisional,
		needsSeveralPasses:  t.Probe().SuccessThreshold > 1,
		repeatsFailures:     awaitsStart(p, t),
		passedEarly:         t.PassedEarly,
		firstRun:            first,
		regularRun:          first,
	}
	if t.Kind == pod.Readiness && !s.isExec { // the usual quick server, whose releases a confirmation would slow down by a whole period
		s.quickUntil = first.Add(s.period)
	}
	return s
}

// Due returns the time of the next run.
func (s *Schedule) Due() time.Time {
	if s.isRepeating() {
		return s.repetition
	}
	return s.regularRun
}

// Deadline returns when the next run is abandoned. Only a repetition has a deadline, so that it cannot delay a regular run. An exec
// probe has none, because a killed command leaves its children to the container's program, which may take their exit for a crash.
func (s *Schedule) Deadline() (deadline time.Time, ok bool) {
	return s.regularRun, s.isRepeating() && !s.isExec
}

// Finish records that the due run has ended, and schedules the next run. early is Passed if the run is an early pass, and Failed if
// it withdraws one; see [pod.ProbeResults].
func (s *Schedule) Finish(now time.Time, outcome Outcome) (use Use, early pod.ProbeResult) {
	took := now.Sub(s.Due())
	if outcome == Rejection {
		s.rejections, outcome = s.rejections+1, Failure
	}
	if s.isRepeating() {
		use = s.finishRepetition(now, outcome)
	} else {
		use = s.finishRegularRun(now, outcome)
	}
	switch {
	case outcome == Success && use == Count:
		s.passedEarly, s.repeatsFailures = false, false
	case outcome == Success && !s.passedEarly && !s.needsSeveralPasses:
		s.passedEarly, early = true, pod.Passed
	case outcome == Failure && s.passedEarly:
		s.passedEarly, early = false, pod.Failed
	}
	if s.repeatsFailures && outcome == Failure && s.rejections < maxRejections {
		s.scheduleRepetition(now, took)
	}
	return use, early
}

func (s *Schedule) isRepeating() bool { return !s.repetition.IsZero() }

// finishRegularRun skips the periods that were missed during a slow run.
func (s *Schedule) finishRegularRun(now time.Time, outcome Outcome) Use {
	isFirstFailure := !s.hasRun && outcome == Failure
	s.hasRun = true
	s.regularRun = s.regularRun.Add(s.period)
	if late := now.Sub(s.regularRun); late > 0 {
		s.regularRun = s.regularRun.Add(late.Truncate(s.period) + s.period)
	}
	switch {
	case s.isProvisional:
		return Discard
	case isFirstFailure && s.ignoresFirstFailure:
		return ReportOnly
	}
	return Count
}

func (s *Schedule) finishRepetition(now time.Time, outcome Outcome) Use {
	s.repetition = time.Time{}
	// With a successThreshold above 1, the pass only begins a series that regular runs must complete.
	isRegular := now.Before(s.quickUntil) || s.needsSeveralPasses
	if outcome != Success || s.isProvisional || !isRegular {
		return Discard
	}
	s.regularRun = now.Add(s.period)
	return Count
}

// scheduleRepetition schedules a repetition of a run that took the given time, if it can start before the next regular run.
func (s *Schedule) scheduleRepetition(now time.Time, took time.Duration) {
	pause := max(now.Sub(s.firstRun)/pauseDivisor, minPause)
	if s.isExec {
		pause = max(pause, execPauseFactor*took)
	}
	if s.rejections > 0 {
		pause = max(pause, pauseAfterRejection)
	}
	if at := now.Add(pause); at.Before(s.regularRun) {
		s.repetition = at
	}
}

// Timeout returns how long a run may take before it fails.
func Timeout(t *pod.ProbeTarget) time.Duration { return seconds(max(t.Probe().TimeoutSeconds, 1)) }

func period(t *pod.ProbeTarget) time.Duration { return seconds(max(t.Probe().PeriodSeconds, 1)) }

func seconds(n int32) time.Duration { return time.Duration(n) * time.Second }

// initialDelay returns the remainder of initialDelaySeconds. After an agent restart it adds jitter, so that not all
// probes run at once, except to those whose first result the pod is waiting for.
func initialDelay(t *pod.ProbeTarget, jitter func(time.Duration) time.Duration) time.Duration {
	delay := max(seconds(t.Probe().InitialDelaySeconds)-t.Age, 0)
	awaitsFirstResult := t.Kind != pod.Liveness && t.Known == pod.NoResult
	if delay == 0 && t.Inherited && !awaitsFirstResult {
		return jitter(period(t))
	}
	return delay
}

// ignoresFirstFailure reports whether a failed first run does not count. A liveness or startup probe first runs as soon as it
// may, whereas the kubelet's runs up to a period later. That failure is ignored, so that the container has initialDelaySeconds +
// failureThreshold * periodSeconds to start. A container that has passed the probe before is not starting.
func ignoresFirstFailure(t *pod.ProbeTarget) bool {
	stopsContainer := t.Kind == pod.Liveness || t.Kind == pod.Startup
	return stopsContainer && t.Known == pod.NoResult
}

// awaitsStart reports whether the probe holds back a container that has yet to pass it. The pods of a cluster keep the kubelet's
// timing.
func awaitsStart(p *corev1.Pod, t *pod.ProbeTarget) bool {
	return (t.Kind == pod.Readiness || t.Kind == pod.Startup) && t.Known == pod.NoResult && !pod.FromCluster(p)
}
