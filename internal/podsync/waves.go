package podsync

import (
	"fmt"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// Delays of the worker itself, for what is no fault of the pod.
const (
	inspectRetryMin = 500 * time.Millisecond
	inspectRetryMax = 10 * time.Second
	repeatDelayMin  = 100 * time.Millisecond
	repeatDelayMax  = 10 * time.Second
	repeatsFree     = 3 // equal waves in a row that are not delayed
	failuresQuiet   = 2 // failed inspections in a row that no event tells of
)

// waves is how the waves of a pod follow each other.
type waves struct {
	running bool
	// last is the newest wave, begun repeats times in a row. delayed says that the delay
	// before the next time was set.
	last    []plan.Action
	repeats int
	delayed bool
	// failures counts the inspections in a row that failed.
	failures int
	// notBefore is when the next wave may begin.
	notBefore pod.Timestamp
}

// inspections holds the start times of the worker's own inspections, which confirm that a pod is still ready.
type inspections struct {
	requested pod.Timestamp // an inspection must begin at or after this time
	begun     pod.Timestamp // of the wave in flight
	succeeded pod.Timestamp
	planned   pod.Timestamp // succeeded, as of the newest plan
	// onRequest means that the wave in flight only inspects, for a request. Its failure invalidates no observation.
	onRequest bool
}

func (i *inspections) due() bool {
	return !i.requested.IsZero() && (i.succeeded.IsZero() || i.succeeded.Before(i.requested))
}

// inspected notes that the pod could be looked at.
func (w *waves) inspected() { w.failures, w.notBefore = 0, pod.Timestamp{} }

// act starts the wave of a plan unless something says to wait.
func (s *Syncer) act(now pod.Timestamp, next plan.Plan) {
	s.delayRepeats(now, next)
	if s.waves.notBefore.Until(now) > 0 || !next.InspectFirst && len(next.Wave) == 0 && !s.inspections.due() {
		s.rest(now, next)
		return
	}
	urgent := s.storeFirst()
	if urgent && s.disk.failure != nil && s.record.Phase == pod.PhaseSyncing {
		s.rest(now, next) // the disk does not take what was decided, so nothing new is begun
		return
	}
	s.startWave(now, next, urgent && commits(next.Wave))
}

// rest waits for the next thing to happen.
func (s *Syncer) rest(now pod.Timestamp, next plan.Plan) {
	s.save(now)
	s.wake(now, next.WakeAt)
}

func (s *Syncer) startWave(now pod.Timestamp, next plan.Plan, saveFirst bool) {
	s.waves.running = true
	s.inspections.begun, s.inspections.onRequest = now, !next.InspectFirst && len(next.Wave) == 0
	s.lookAgain = false // the inspection at its end comes later
	if len(next.Wave) > 0 {
		s.waves.repeats++
		s.waves.delayed = false
	}
	if saveFirst {
		s.disk.syncing++
	} else {
		s.save(now)
	}
	s.do(StartWave{Actions: next.Wave, Observed: s.observed, SaveFirst: saveFirst})
	s.do(Wake{After: -1})
}

// waveEnded takes in the results of a wave and of the inspection after it.
func (s *Syncer) waveEnded(now pod.Timestamp, r WaveResult) {
	s.waves.running = false
	if !s.inspections.onRequest {
		s.actedAt = latest(s.actedAt, r.Ended)
	}
	s.record = plan.ApplyResults(s.record, r.Results, s.settings.Limits(), now)
	for _, e := range waveEvents(r.Results) {
		s.event(e)
	}
	if r.InspectErr != nil {
		s.inspectFailed(now, r.InspectErr)
		return
	}
	s.waves.inspected()
	s.inspections.succeeded = s.inspections.begun
	s.compare(r.Observed)
	if !r.Observed.TakenAt.Before(s.observed.TakenAt) {
		s.observed = r.Observed // else somebody told of something newer meanwhile
	}
}

func (s *Syncer) inspectFailed(now pod.Timestamp, err error) {
	s.waves.failures++
	s.waves.notBefore = now.Add(min(inspectRetryMin<<min(s.waves.failures-1, 10), inspectRetryMax))
	if s.waves.failures == failuresQuiet+1 && pod.ClassOf(err) != pod.ClassUnavailable {
		// That the runtime is away is told once, on the node.
		s.warn(fmt.Sprintf("%v; it is tried again, and nothing is done to the pod before that works", err))
	}
}

// delayRepeats guards against a runtime that says it did what it did not: the same wave over
// and over comes at longer and longer intervals instead of spinning.
func (s *Syncer) delayRepeats(now pod.Timestamp, next plan.Plan) {
	w := &s.waves
	switch {
	case next.InspectFirst:
	case !slices.Equal(next.Wave, w.last):
		w.last, w.repeats, w.delayed = next.Wave, 0, false
	case w.repeats >= repeatsFree && !w.delayed:
		w.delayed = true
		delay := min(repeatDelayMin<<min(w.repeats, 10), repeatDelayMax)
		w.notBefore = now.Add(delay)
		s.do(Delay{Wave: next.Wave, After: delay})
	}
}

// wake sets when to look again if nothing happens: when a wave may begin, when the disk may
// be tried again, or when the plan says so.
func (s *Syncer) wake(now, planned pod.Timestamp) {
	after := time.Duration(-1)
	sooner := func(d time.Duration) {
		if after < 0 || d < after {
			after = d
		}
	}
	if left := s.waves.notBefore.Until(now); left > 0 {
		sooner(left)
	}
	if s.disk.failure != nil && s.disk.syncing == 0 {
		sooner(s.disk.retryAt.Until(now))
	}
	if !planned.IsZero() {
		// One tick late is better than one too early, which would spin.
		sooner(planned.Until(now) + time.Millisecond)
	}
	s.do(Wake{After: after})
}
