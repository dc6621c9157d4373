// Package probetiming decides when a probe runs, and which runs count. It is pure, so that the prober and the simulator
// follow the same rules.
package probetiming

import (
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// repeatInterval is the pause between the repetitions of a failed first readiness probe; see repeatsFirstFailure.
const repeatInterval = time.Second

// Outcome is how one run of a probe ended.
type Outcome uint8

// The outcomes. Unknown means that the probe could not be run.
const (
	Unknown Outcome = iota
	Success
	Failure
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
	repeatsFirstFailure bool

	hasRun     bool
	regularRun time.Time // when the next regular run is due
	repetition time.Time // when the first run is repeated; zero if the next run is regular
}

// New returns the schedule of a probe that starts now. jitter returns a random duration below its argument.
func New(p *corev1.Pod, t *pod.ProbeTarget, now time.Time, jitter func(time.Duration) time.Duration) Schedule {
	return Schedule{
		period:              period(t),
		ignoresFirstFailure: ignoresFirstFailure(t),
		repeatsFirstFailure: repeatsFirstFailure(p, t),
		regularRun:          now.Add(initialDelay(t, jitter)),
	}
}

// Due returns the time of the next run.
func (s *Schedule) Due() time.Time {
	if s.isRepeating() {
		return s.repetition
	}
	return s.regularRun
}

// Deadline returns when the next run is abandoned. Only a repetition has a deadline, so that it cannot delay a regular run.
func (s *Schedule) Deadline() (deadline time.Time, ok bool) { return s.regularRun, s.isRepeating() }

// Finish records that the due run has ended, and schedules the next run. Periods missed during a slow run are skipped.
func (s *Schedule) Finish(now time.Time, outcome Outcome) Use {
	if s.isRepeating() {
		return s.finishRepetition(now, outcome)
	}
	isFirstFailure := !s.hasRun && outcome == Failure
	s.hasRun = true
	s.regularRun = s.regularRun.Add(s.period)
	if isFirstFailure && s.repeatsFirstFailure {
		s.scheduleRepetition(now)
	}
	if late := now.Sub(s.regularRun); late > 0 {
		s.regularRun = s.regularRun.Add(late.Truncate(s.period) + s.period)
	}
	if isFirstFailure && s.ignoresFirstFailure {
		return ReportOnly
	}
	return Count
}

func (s *Schedule) isRepeating() bool { return !s.repetition.IsZero() }

func (s *Schedule) finishRepetition(now time.Time, outcome Outcome) Use {
	s.repetition = time.Time{}
	if outcome != Success {
		s.scheduleRepetition(now)
		return Discard
	}
	s.regularRun = now.Add(s.period) // the successes that successThreshold counts stay a period apart
	return Count
}

// scheduleRepetition schedules a repetition if it can start within the first period.
func (s *Schedule) scheduleRepetition(now time.Time) {
	if at := now.Add(repeatInterval); at.Before(s.regularRun) {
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

// repeatsFirstFailure reports whether a failed first run is repeated during the first period, so that a container is ready as soon
// as its program listens. Exec probes are too expensive for that, and the pods of a cluster keep the kubelet's timing.
func repeatsFirstFailure(p *corev1.Pod, t *pod.ProbeTarget) bool {
	isStarting := t.Known == pod.NoResult && !t.Inherited
	isNetworkReadiness := t.Kind == pod.Readiness && t.Probe().Exec == nil
	return isNetworkReadiness && isStarting && !pod.FromCluster(p)
}
