package introspection

import (
	"context"
	"errors"
	"fmt"
	"time"

	"k8s.io/klog/v2"
)

// Periods of a StatusLine.
const (
	askPeriod    = 10 * time.Second // between calls of the runtime
	absentPeriod = time.Minute      // between log lines about its absence
)

// StatusLine says in one line what the agent is doing, and logs that the runtime
// is absent. It belongs to one goroutine.
type StatusLine struct {
	health   *Health
	asked    time.Time // when the runtime was last asked; zero to ask at once
	answered string    // what it said of itself
	absent   error     // why it could not be asked, nil when it could
	logged   time.Time // when its absence was last logged; zero while it is there
}

// NewStatusLine returns a new StatusLine.
func (h *Health) NewStatusLine() *StatusLine { return &StatusLine{health: h} }

// Text returns the line, such as "12 pods, runtime ready". It costs next to
// nothing, but for one call of the runtime every ten seconds, which may take
// callTimeout. That the runtime has gone is known sooner, from the PLEG.
func (l *StatusLine) Text(ctx context.Context) string {
	l.look(ctx, time.Now())
	l.log(time.Now())
	if l.absent != nil {
		return "waiting for runtime at " + l.health.Endpoint
	}
	pods := l.health.Cache.Len()
	if pods == 1 {
		return "1 pod, " + l.answered
	}
	return fmt.Sprintf("%d pods, %s", pods, l.answered)
}

func (l *StatusLine) look(ctx context.Context, now time.Time) {
	h := l.health.PLEG.Health()
	if h.Err != nil {
		l.asked, l.absent = time.Time{}, h.Err
		return
	}
	if !l.asked.IsZero() && now.Sub(l.asked) < askPeriod {
		return
	}
	l.asked = now
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	st, err := l.health.Runtime.Status(ctx)
	switch l.absent = err; {
	case err != nil:
		l.asked = time.Time{} // ask again soon
	case !st.RuntimeReady:
		l.answered = "runtime not ready: " + st.RuntimeMessage
	case !st.NetworkReady:
		l.answered = "runtime ready, network not ready: " + st.NetworkMessage
	default:
		l.answered = "runtime ready"
	}
}

// log tells of the absence at once and then every minute, and of its end.
func (l *StatusLine) log(now time.Time) {
	endpoint := l.health.Endpoint
	switch {
	case errors.Is(l.absent, context.Canceled): // the agent leaves
	case l.absent != nil && (l.logged.IsZero() || now.Sub(l.logged) >= absentPeriod):
		klog.ErrorS(l.absent, "Waiting for the container runtime", "endpoint", endpoint)
		l.logged = now
	case l.absent == nil && !l.logged.IsZero():
		klog.InfoS("The container runtime answers", "endpoint", endpoint)
		l.logged = time.Time{}
	}
}
