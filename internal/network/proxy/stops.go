package proxy

import (
	"maps"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/network/services"
)

const (
	// applyTimeout limits how long stopping a container waits for its pod's removal from the rules.
	applyTimeout = time.Second
	// drainTime is the additional wait for requests in flight.
	drainTime = 100 * time.Millisecond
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
}

func newStopTracker() *stopTracker {
	return &stopTracker{pods: map[types.UID]drainState{}, removedAt: map[types.UID]time.Time{}, handedOverAt: map[types.UID]time.Time{}}
}

// BeginContainerStop must be called before a container is stopped, and done afterwards. It blocks until the pod's Service traffic
// has moved to other endpoints. A Service's last endpoint keeps its traffic unless terminating is set; new connections
// then wait for a new endpoint. It does not block for a pod that no Service selects.
func (p *Proxy) BeginContainerStop(uid types.UID, terminating bool) (done func()) {
	if len(*p.services.Load()) == 0 {
		return func() {}
	}
	if applied := p.containerStops.begin(uid, terminating); applied != nil {
		p.Wake()
		select {
		case <-applied:
		case <-time.After(applyTimeout):
		}
	}
	time.Sleep(time.Until(p.containerStops.drainDeadline(uid)))
	return func() {
		p.containerStops.end(uid)
		p.Wake()
	}
}

// begin records a container stop. The result is closed once the rules reflect it, and is nil if the pod is not an endpoint. Even
// a sole endpoint waits for a sync, because another pod may have just become ready.
func (s *stopTracker) begin(uid types.UID, terminating bool) (applied chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	entry := s.pods[uid]
	entry.inProgress++
	entry.terminating = entry.terminating || terminating
	s.pods[uid] = entry
	if s.endpoints[uid] && !s.closed {
		applied = make(chan struct{})
		s.waiting = append(s.waiting, applied)
	}
	return applied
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

// clearFinished clears the finished stops of an unready pod, so that it gets traffic as soon as it is ready again.
func (s *stopTracker) clearFinished(uid types.UID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pods[uid].inProgress == 0 {
		delete(s.pods, uid)
	}
}

// state returns the Draining and Terminating fields of a pod's services.Pod.
func (s *stopTracker) state(uid types.UID) (draining, terminating bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	entry, known := s.pods[uid]
	return known, entry.terminating
}

// takeWaiters expires old entries and returns the callers that wait for the next sync. more means that entries remain.
func (s *stopTracker) takeWaiters() (waiting []chan struct{}, more bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for uid, entry := range s.pods {
		if entry.inProgress == 0 && time.Since(entry.ended) >= drainingHoldTime {
			delete(s.pods, uid)
		}
	}
	for uid, at := range s.removedAt {
		if time.Since(at) >= drainingHoldTime {
			delete(s.removedAt, uid)
		}
	}
	waiting, s.waiting = s.waiting, nil
	return waiting, len(s.pods)+len(s.removedAt) > 0
}

// recordEndpoints records the endpoints of the applied rules.
func (s *stopTracker) recordEndpoints(states []services.State) {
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
	for uid := range s.endpoints {
		if _, still := endpoints[uid]; !still {
			s.removedAt[uid] = time.Now()
		}
	}
	s.endpoints = endpoints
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
