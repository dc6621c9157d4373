package proxy

import (
	"errors"
	"maps"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/network/services"
)

const (
	// applyTimeout limits how long stopping a container waits for its pod's removal from the rules. That takes the rest of the
	// sync in progress, and the next sync.
	applyTimeout = 2 * nftTimeout
	// stalledApplyTimeout replaces applyTimeout after nft has timed out, so that an nft which hangs does not hold up every stop.
	stalledApplyTimeout = time.Second
	// hookApplyTimeout replaces applyTimeout before a preStop hook, because that wait counts against the container's grace period.
	// The stop signal after the hook waits again.
	hookApplyTimeout = time.Second
	// drainTime is the additional wait for requests in flight.
	drainTime = 100 * time.Millisecond
	// lingerDelay is how long after the stop signal a pod gets no connections. A program that exits at once would break them.
	lingerDelay = 250 * time.Millisecond
	// The kill at the end of the grace period breaks the requests in flight, so a pod gets no connections for killMargin before it.
	// A busy machine needs longer, so the margin grows by killMarginSyncs times the duration of a rule sync, up to applyTimeout.
	killMargin      = 300 * time.Millisecond
	killMarginSyncs = 4
	// handoverTime is how long a pod keeps running after its Service's standby pods became endpoints. Ingress controllers
	// watch EndpointSlices, and may know no other endpoint until then.
	handoverTime = time.Second
	// drainingHoldTime is how long a pod that stays ready counts as draining after one of its containers was stopped.
	drainingHoldTime = time.Second
)

// stopTracker tracks the pods in which a container is being stopped.
type stopTracker struct {
	mu      sync.Mutex // guards the fields below
	pods    map[types.UID]drainState
	waiting []chan struct{} // closed after the next rule sync
	// endpoints are the pods that are endpoints in the applied rules.
	endpoints map[types.UID]bool
	// applying are the endpoints in the rules that are being applied.
	applying map[types.UID]bool
	// stalled means that nft timed out in the last sync.
	stalled bool
	// removedAt records when pods were recently removed from the rules.
	removedAt map[types.UID]time.Time
	// withStandby are the endpoints of Services that have standby pods, and handedOverAt records when that recently ended.
	withStandby  map[types.UID]bool
	handedOverAt map[types.UID]time.Time
	closed       bool
}

type drainState struct {
	inProgress  int       // stops in progress
	ended       time.Time // when the last one finished
	terminating bool      // a serving container is getting its stop signal
	observed    time.Time // when the runtime was asked for the pod's latest status
	wasReady    bool
	signalled   int // serving containers that have got their stop signal, and have not exited
	// The pod may get traffic again between these times.
	lingersFrom, lingersUntil time.Time
}

// lingers reports whether a container has outlived its stop signal, so that its pod may get traffic again.
func (d drainState) lingers() bool {
	now := time.Now()
	return d.signalled > 0 && !now.Before(d.lingersFrom) && now.Before(d.lingersUntil)
}

func newStopTracker() *stopTracker {
	return &stopTracker{pods: map[types.UID]drainState{}, removedAt: map[types.UID]time.Time{}, handedOverAt: map[types.UID]time.Time{}}
}

// BeginContainerStop must be called before a container is stopped, and done afterwards. It blocks until the pod's Service traffic
// has moved to other endpoints. A Service's last endpoint keeps its traffic unless terminating is set; new connections
// then wait, either for a new endpoint or for lingerDelay. It does not block for a pod that no Service selects. grace is the
// time until the container is killed.
func (p *Proxy) BeginContainerStop(uid types.UID, terminating bool, grace time.Duration) (done func()) {
	return p.beginStop(uid, terminating, grace, applyTimeout)
}

// BeginPreStopHook is BeginContainerStop for a preStop hook. It waits only briefly for the rules, and a Service's last endpoint
// keeps its traffic.
func (p *Proxy) BeginPreStopHook(uid types.UID) (done func()) {
	return p.beginStop(uid, false, 0, hookApplyTimeout)
}

func (p *Proxy) beginStop(uid types.UID, terminating bool, grace, maxWait time.Duration) (done func()) {
	if len(*p.services.Load()) == 0 {
		return func() {}
	}
	report, _ := p.Pods.Get(uid)
	wasReady := p.containerStops.begin(uid, terminating, isReady(report.Status))
	began := time.Now()
	p.awaitRules(uid, maxWait)
	margin := killMargin + min(killMarginSyncs*time.Since(began), applyTimeout)
	time.Sleep(time.Until(p.containerStops.drainDeadline(uid)))
	mayLinger := terminating && wasReady
	if mayLinger {
		p.containerStops.signal(uid, grace-margin)
		p.Wake()
	}
	return func() {
		if mayLinger {
			p.containerStops.exited(uid)
			p.awaitRules(uid, maxWait) // a connection to the address of a removed sandbox would never reach the next pod
		}
		p.containerStops.end(uid)
		p.Wake()
	}
}

// awaitRules waits for the next sync if a pod is an endpoint. Even a sole endpoint waits, because another pod may have just become
// ready.
func (p *Proxy) awaitRules(uid types.UID, maxWait time.Duration) {
	if applied, timeout := p.containerStops.nextSync(uid); applied != nil {
		p.Wake()
		select {
		case <-applied:
		case <-time.After(min(timeout, maxWait)):
		}
	}
}

// begin records a container stop, and reports whether the pod was ready when one of its present stops began.
func (s *stopTracker) begin(uid types.UID, terminating, ready bool) (wasReady bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	entry := s.pods[uid]
	entry.inProgress++
	entry.terminating = entry.terminating || terminating
	entry.wasReady = entry.wasReady || ready
	s.pods[uid] = entry
	return entry.wasReady
}

// nextSync returns a channel that is closed after the next sync, and how long to wait for it. The channel is nil if the pod is not
// an endpoint, and is not about to become one.
func (s *stopTracker) nextSync(uid types.UID) (applied chan struct{}, timeout time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if (s.endpoints[uid] || s.applying[uid]) && !s.closed {
		applied = make(chan struct{})
		s.waiting = append(s.waiting, applied)
	}
	if s.stalled {
		return applied, stalledApplyTimeout
	}
	return applied, applyTimeout
}

// signal records that a serving container gets its stop signal now, and may get traffic for at most limit.
func (s *stopTracker) signal(uid types.UID, limit time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	entry := s.pods[uid]
	entry.signalled++
	entry.lingersFrom, entry.lingersUntil = time.Now().Add(lingerDelay), time.Now().Add(limit)
	s.pods[uid] = entry
}

// exited records the end of a stop for which signal was called.
func (s *stopTracker) exited(uid types.UID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	entry := s.pods[uid]
	entry.signalled--
	s.pods[uid] = entry
}

// drainDeadline returns the time until which requests to a removed endpoint may be in flight.
func (s *stopTracker) drainDeadline(uid types.UID) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	drained, handedOver := s.removedAt[uid].Add(drainTime), s.handedOverAt[uid].Add(handoverTime)
	if handedOver.After(drained) {
		return handedOver
	}
	return drained
}

func (s *stopTracker) end(uid types.UID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if entry, known := s.pods[uid]; known {
		entry.inProgress--
		entry.ended = time.Now()
		s.pods[uid] = entry
	}
}

// observe records a pod's status. It clears the finished stops of an unready pod, so that it gets traffic as soon as it is ready again.
func (s *stopTracker) observe(uid types.UID, takenAt time.Time, ready bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if entry, known := s.pods[uid]; known && (ready || entry.inProgress > 0) {
		entry.observed = takenAt
		s.pods[uid] = entry
	} else {
		delete(s.pods, uid)
	}
}

// state returns the stops of a pod, and whether it has any.
func (s *stopTracker) state(uid types.UID) (entry drainState, draining bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	entry, draining = s.pods[uid]
	return entry, draining
}

// takeWaiters expires old entries and returns the callers that wait for the next sync. recheck is when the remaining entries
// need another sync, or zero if there are none.
func (s *stopTracker) takeWaiters() (waiting []chan struct{}, recheck time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	recheck = now.Add(drainingHoldTime)
	for uid, entry := range s.pods {
		for _, change := range []time.Time{entry.lingersFrom, entry.lingersUntil} {
			if entry.signalled > 0 && change.After(now) && change.Before(recheck) {
				recheck = change
			}
		}
		hold := drainingHoldTime
		if entry.terminating && entry.observed.Before(entry.ended) { // the pod is ready only because its status predates the exit
			hold = applyTimeout
		}
		if entry.inProgress == 0 && time.Since(entry.ended) >= hold {
			delete(s.pods, uid)
		}
	}
	maps.DeleteFunc(s.removedAt, func(_ types.UID, at time.Time) bool { return time.Since(at) >= drainingHoldTime })
	waiting, s.waiting = s.waiting, nil
	if len(s.pods)+len(s.removedAt) == 0 {
		return waiting, time.Time{}
	}
	return waiting, recheck
}

// beginApply records the endpoints of the rules that are about to be applied.
func (s *stopTracker) beginApply(states []services.State) {
	endpoints := map[types.UID]bool{}
	for i := range states {
		if st := &states[i]; st.HasRules() {
			for _, e := range st.Endpoints {
				endpoints[e.UID] = true
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.applying = endpoints
}

// endApply records the result of applying the rules. After an error, the previous endpoints remain.
func (s *stopTracker) endApply(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		for uid := range s.endpoints {
			if !s.applying[uid] {
				s.removedAt[uid] = time.Now()
			}
		}
		s.endpoints = s.applying
	}
	s.applying, s.stalled = nil, errors.Is(err, errNFTTimeout)
}

// recordStandby records which endpoints have standby pods behind them, and reports whether that has changed.
func (s *stopTracker) recordStandby(states []services.State) (changed bool) {
	withStandby := map[types.UID]bool{}
	for i := range states {
		if st := &states[i]; len(st.Standby) > 0 {
			for _, e := range st.Endpoints {
				withStandby[e.UID] = true
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.handedOverAt, func(_ types.UID, at time.Time) bool { return time.Since(at) >= handoverTime })
	for uid := range s.withStandby {
		if !withStandby[uid] {
			s.handedOverAt[uid] = time.Now()
		}
	}
	changed = !maps.Equal(s.withStandby, withStandby)
	s.withStandby = withStandby
	return changed
}

// close releases all waiters at shutdown.
func (s *stopTracker) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for _, c := range s.waiting {
		close(c)
	}
	s.waiting = nil
}
