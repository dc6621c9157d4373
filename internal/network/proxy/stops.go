package proxy

import (
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/network/services"
)

const (
	// applyTimeout is how long a container that is to stop waits at most until its pod is out of the
	// rules.
	applyTimeout = time.Second
	// drainTime is how long it goes on then, for requests that were on their way.
	drainTime = 100 * time.Millisecond
	// settleTime is how long a pod counts as stopping after one of its containers was stopped, if it
	// is ready all the same.
	settleTime = time.Second
)

// stops knows the pods of which a container is about to be stopped.
type stops struct {
	mu      sync.Mutex // guards the fields below for a few lines at a time
	pods    map[types.UID]stop
	waiting []chan struct{} // closed when the rules know of all above
	// behind are the pods that get traffic by the rules.
	behind map[types.UID]bool
	// left is when pods were taken out of the rules, for a short time.
	left   map[types.UID]time.Time
	closed bool
}

type stop struct {
	running int       // calls that stop a container
	ended   time.Time // the last one
	ending  bool      // one of them sends the stop signal to a server
}

func newStops() *stops { return &stops{pods: map[types.UID]stop{}, left: map[types.UID]time.Time{}} }

// Stopping is called before a container of a pod is stopped, and what it returns afterwards. Traffic
// of Services goes to other pods meanwhile: when there are some it returns only after that is so. Where
// there are none, new connections wait once a server is ending, and go on to this pod until then. Pods
// that no Service selects do not wait.
func (p *Proxy) Stopping(uid types.UID, ending bool) (done func()) {
	if len(*p.services.Load()) == 0 {
		return func() {}
	}
	if applied := p.stops.begin(uid, ending); applied != nil {
		p.Wake()
		select {
		case <-applied:
		case <-time.After(applyTimeout):
		}
	}
	time.Sleep(time.Until(p.stops.drained(uid)))
	return func() {
		p.stops.end(uid)
		p.Wake()
	}
}

// begin notes that a container of a pod is about to be stopped. The result is closed when the rules
// know it; it is nil when the pod is in none. Whether another pod can take the traffic only the next
// rules tell: that one may have become ready just now.
func (s *stops) begin(uid types.UID, ending bool) (applied chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	one := s.pods[uid]
	one.running++
	one.ending = one.ending || ending
	s.pods[uid] = one
	if s.behind[uid] && !s.closed {
		applied = make(chan struct{})
		s.waiting = append(s.waiting, applied)
	}
	return applied
}

// drained returns until when requests may be on their way to a pod that was taken out of the rules.
func (s *stops) drained(uid types.UID) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if at, left := s.left[uid]; left {
		return at.Add(drainTime)
	}
	return time.Time{}
}

func (s *stops) end(uid types.UID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if one, known := s.pods[uid]; known {
		one.running--
		one.ended = time.Now()
		s.pods[uid] = one
	}
}

// settle forgets that a container was stopped: the pod is not ready for it, and counts again as soon as
// it is.
func (s *stops) settle(uid types.UID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pods[uid].running == 0 {
		delete(s.pods, uid)
	}
}

// of reports whether a container of a pod is about to be stopped, or was just now, and whether it is a
// server.
func (s *stops) of(uid types.UID) (stopping, ending bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	one, known := s.pods[uid]
	return known, one.ending
}

// requests returns those who wait for the next rules, and forgets what is long over. more says that
// there is something left to forget.
func (s *stops) requests() (waiting []chan struct{}, more bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for uid, one := range s.pods {
		if one.running == 0 && time.Since(one.ended) >= settleTime {
			delete(s.pods, uid)
		}
	}
	for uid, at := range s.left {
		if time.Since(at) >= settleTime {
			delete(s.left, uid)
		}
	}
	waiting, s.waiting = s.waiting, nil
	return waiting, len(s.pods)+len(s.left) > 0
}

// applied takes the rules that are in force.
func (s *stops) applied(states []services.State) {
	behind := map[types.UID]bool{}
	for i := range states {
		if st := &states[i]; st.HasRules() {
			for _, e := range st.Endpoints {
				behind[e.UID] = true
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for uid := range s.behind {
		if _, still := behind[uid]; !still {
			s.left[uid] = time.Now()
		}
	}
	s.behind = behind
}

// close lets everybody go who waits: no rules are made any more.
func (s *stops) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for _, c := range s.waiting {
		close(c)
	}
	s.waiting = nil
}
