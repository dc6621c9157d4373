package sim

import (
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// Timeouts of the runtime client.
const (
	callTimeout    = 2 * time.Minute
	sandboxTimeout = 4 * time.Minute
	inspectTimeout = 15 * time.Second
)

// callScope models a context: canceling it aborts its calls.
type callScope struct {
	cancelled bool
	calls     []*call
}

func (s *callScope) cancel(class pod.Class) {
	if s.cancelled {
		return
	}
	s.cancelled = true
	for _, c := range s.calls {
		c.abort(class)
	}
}

// call is one request to the runtime.
type call struct {
	m     *nodeModel
	op    string
	uid   types.UID
	reply func(error)
	// replied is set once the caller has received the response or has died.
	replied bool
	aborted bool // the caller has stopped waiting
	// dropped is set once the request can have no further effect.
	dropped bool
	applied bool
	// release frees the reservations of a dropped request.
	release      func()
	loseResponse bool // the response is replaced by an error
}

// request describes a runtime operation.
type request struct {
	op      string
	uid     types.UID
	timeout time.Duration
	// onArrival validates the request and reserves names on arrival. It may be nil.
	onArrival func() (release func(), err error)
	// latency is the delay between the arrival and the effect.
	latency time.Duration
	// effect applies the operation atomically, and responds through finish, immediately or later.
	effect func(c *call, finish func(error))
	reply  func(error)
}

// A stall delays the effect of the calls whose description begins with op.
type stall struct {
	op    string
	until simTime
}

func (s stall) delay(op string, now simTime) time.Duration {
	if !strings.HasPrefix(op, s.op) {
		return 0
	}
	return max(0, s.until-now)
}

// stallCalls makes matching calls hang for a while, or until the caller times out.
func (m *nodeModel) stallCalls(op string, duration time.Duration) {
	m.w.logf("calls to %s hang for %v", op, duration)
	m.stall = stall{op: op, until: m.w.now + duration}
	m.w.oracle.recordNodeFault(duration + callTimeout)
}

// issue sends a request. It gets exactly one response, unless the agent dies.
func (m *nodeModel) issue(s *callScope, r request) {
	w := m.w
	c := &call{m: m, op: r.op, uid: r.uid, release: func() {}}
	c.reply = func(err error) {
		if err != nil {
			w.logf("  %s: %v", r.op, err)
		}
		r.reply(err)
	}
	if s.cancelled {
		w.after(0, func() { c.respond(callError(pod.ClassCancelled, r.op)) })
		m.calls = append(m.calls, c)
		return
	}
	s.calls = append(s.calls, c)
	m.calls = append(m.calls, c)
	w.after(w.between(0, 2*time.Millisecond), func() { c.arrived(r) })
	w.after(r.timeout, func() { c.abort(pod.ClassDeadline) })
}

// arrived chooses a fault for a request, and schedules its effect.
func (c *call) arrived(r request) {
	m, w := c.m, c.m.w
	if c.dropped {
		return
	}
	if m.down {
		c.dropped = true
		c.respond(callError(pod.ClassUnavailable, c.op))
		return
	}
	fault := w.chaos.fault()
	if fault != faultNone {
		w.logf("  fault on %s: %v", c.op, fault)
		w.oracle.recordFault(c.uid, callTimeout)
	}
	if fault == faultNoEffect {
		c.dropped = true
		class := pick(w, []pod.Class{pod.ClassUnknown, pod.ClassUnavailable, pod.ClassDeadline})
		w.after(w.between(0, 3*time.Second), func() { c.respond(callError(class, c.op)) })
		return
	}
	if r.onArrival != nil {
		release, err := r.onArrival()
		if err != nil {
			c.dropped = true
			c.respond(err)
			return
		}
		c.release = release
	}
	latency := max(r.latency, m.stall.delay(c.op, w.now))
	switch fault {
	case faultResponseLost:
		c.loseResponse = true
	case faultDelayedEffect:
		w.after(w.between(0, 5*time.Second), func() {
			c.respond(callError(pick(w, []pod.Class{pod.ClassDeadline, pod.ClassUnavailable}), c.op))
		})
		latency = w.between(time.Second, 90*time.Second)
	case faultHang:
		if w.chance(0.5) {
			return // hangs until the caller times out
		}
		latency = w.between(time.Minute, 3*time.Minute)
	default:
	}
	if fault != faultNone {
		m.delayedUntil = max(m.delayedUntil, w.now+latency)
	}
	w.after(latency, func() { c.apply(r) })
}

func (c *call) apply(r request) {
	if c.dropped {
		return
	}
	c.applied = true
	r.effect(c, func(err error) {
		if c.loseResponse {
			err = callError(pick(c.m.w, []pod.Class{pod.ClassDeadline, pod.ClassUnavailable, pod.ClassUnknown}), c.op)
		}
		c.m.w.after(c.m.w.between(0, time.Millisecond), func() { c.respond(err) })
	})
}

func (c *call) respond(err error) {
	if c.replied {
		return
	}
	c.replied = true
	c.reply(err)
}

// abort fails the call on the client side. The runtime may drop the request or still complete it.
func (c *call) abort(class pod.Class) {
	if c.replied {
		return
	}
	c.aborted = true
	c.maybeDrop()
	c.m.w.after(0, func() { c.respond(callError(class, c.op)) })
}

func (c *call) maybeDrop() {
	if !c.applied && !c.dropped && c.m.w.chance(0.5) {
		c.dropped = true
		c.release()
	} else if c.applied && c.m.w.chance(0.5) {
		c.dropped = true // the runtime stops waiting too
	}
}

// abandonCalls abandons all calls without a response, because the agent has died.
func (m *nodeModel) abandonCalls() {
	for _, c := range m.calls {
		if !c.replied {
			c.replied = true
			c.maybeDrop()
		}
	}
	m.calls = nil
}

// failCalls fails all calls in flight, because the runtime became unavailable.
func (m *nodeModel) failCalls() {
	calls := m.calls
	m.calls = nil
	for _, c := range calls {
		if !c.replied {
			c.abort(pod.ClassUnavailable)
		}
	}
}

func callError(class pod.Class, what string) error {
	return pod.Errorf(class, "", "cannot %s: %v", what, class)
}
