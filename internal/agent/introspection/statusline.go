package introspection

import (
	"context"
	"errors"
	"time"

	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host/printable"
)

// Periods of a StatusLine.
const (
	pollPeriod      = 10 * time.Second // between runtime Status calls
	outageLogPeriod = time.Minute      // between log lines while the runtime is unavailable
)

// StatusLine produces the systemd status line and logs runtime outages. It is not safe for concurrent use.
type StatusLine struct {
	health        *Health
	polledAt      time.Time // zero forces a poll
	runtimeStatus string    // the result of the last successful poll
	runtimeErr    error     // nil while the runtime is reachable
	loggedAt      time.Time // when the outage was last logged; zero if there is none
}

// NewStatusLine returns a new StatusLine.
func (h *Health) NewStatusLine() *StatusLine { return &StatusLine{health: h} }

// Text returns the line, such as "12 pods, runtime ready". It polls the runtime at most every ten seconds, which can
// block for callTimeout. The PLEG reveals an outage sooner.
func (l *StatusLine) Text(ctx context.Context) string {
	l.poll(ctx, time.Now())
	l.logOutage(time.Now())
	if l.runtimeErr != nil {
		return "waiting for runtime at " + l.health.Endpoint
	}
	return printable.Count(l.health.Cache.Len(), "pod") + ", " + l.runtimeStatus
}

func (l *StatusLine) poll(ctx context.Context, now time.Time) {
	h := l.health.PLEG.Health()
	if h.Err != nil {
		l.polledAt, l.runtimeErr = time.Time{}, h.Err
		return
	}
	if !l.polledAt.IsZero() && now.Sub(l.polledAt) < pollPeriod {
		return
	}
	l.polledAt = now
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	st, err := l.health.Runtime.Status(ctx)
	switch l.runtimeErr = err; {
	case err != nil:
		l.polledAt = time.Time{} // retry on the next call
	case !st.RuntimeReady:
		l.runtimeStatus = "runtime not ready: " + st.RuntimeMessage
	case !st.NetworkReady:
		l.runtimeStatus = "runtime ready, network not ready: " + st.NetworkMessage
	default:
		l.runtimeStatus = "runtime ready"
	}
}

// logOutage logs an outage when it begins, once a minute while it lasts, and when it is over.
func (l *StatusLine) logOutage(now time.Time) {
	endpoint := l.health.Endpoint
	switch {
	case errors.Is(l.runtimeErr, context.Canceled): // the agent is stopping
	case l.runtimeErr != nil && (l.loggedAt.IsZero() || now.Sub(l.loggedAt) >= outageLogPeriod):
		klog.ErrorS(l.runtimeErr, "Waiting for the container runtime", "endpoint", endpoint)
		l.loggedAt = now
	case l.runtimeErr == nil && !l.loggedAt.IsZero():
		klog.InfoS("The container runtime is reachable again", "endpoint", endpoint)
		l.loggedAt = time.Time{}
	}
}
