package pleg

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// Health describes the state of the PLEG.
type Health struct {
	// Looped is the time of Run's last iteration, or zero before the first iteration. It advances every few seconds, even
	// while the runtime is unavailable.
	Looped time.Time
	// Relisted is when the last successful relist started, or zero.
	Relisted time.Time
	// Stream reports whether the event stream is connected.
	Stream bool
	// Err is the error of the last relist.
	Err error
	// Slow is the pod with the longest-running inspection, if any. SlowSince is when that inspection started, counting
	// earlier attempts that timed out.
	Slow      types.UID
	SlowSince time.Time
}

// health is written by Run and read by health checks.
type health struct {
	mu       sync.Mutex
	current  Health
	inFlight map[types.UID]time.Time // start of each inspection
}

func (h *health) recordHeartbeat(now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.current.Looped = now
}

// recordRelist records the result of a relist, and returns the interval since the start of the last successful relist.
func (h *health) recordRelist(startedAt time.Time, err error) (interval time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.current.Relisted.IsZero() {
		interval = startedAt.Sub(h.current.Relisted)
	}
	h.current.Err = err
	if err == nil {
		h.current.Relisted = startedAt
	}
	return interval
}

func (h *health) recordStream(connected bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.current.Stream = connected
}

func (h *health) startInspection(uid types.UID, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if _, retry := h.inFlight[uid]; !retry {
		h.inFlight[uid] = now
	}
}

func (h *health) finishInspection(uid types.UID, err error) {
	if pod.ClassOf(err) == pod.ClassDeadline || errors.Is(err, context.DeadlineExceeded) {
		return // the retry counts from the first attempt
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.inFlight, uid)
}

// Health returns the current state.
func (p *PLEG) Health() Health {
	h := &p.health
	h.mu.Lock()
	defer h.mu.Unlock()
	out := h.current
	for uid, since := range h.inFlight {
		if out.Slow == "" || since.Before(out.SlowSince) || since.Equal(out.SlowSince) && uid < out.Slow {
			out.Slow, out.SlowSince = uid, since
		}
	}
	return out
}

// Check returns an error unless a relist has succeeded within Options.Stale.
func (p *PLEG) Check(now time.Time) error {
	h := p.Health()
	slow := ""
	if h.Slow != "" {
		slow = fmt.Sprintf("; the inspection of pod %s has been running for %s", h.Slow, now.Sub(h.SlowSince).Round(time.Second))
	}
	switch {
	case h.Relisted.IsZero() && h.Err != nil:
		return fmt.Errorf("pleg has not listed the pods yet: %w%s", h.Err, slow)
	case h.Relisted.IsZero():
		return fmt.Errorf("pleg has not listed the pods yet%s", slow)
	case now.Sub(h.Relisted) > p.options.Stale:
		return fmt.Errorf("pleg was last seen active %s ago, the threshold is %s%s",
			now.Sub(h.Relisted).Round(time.Second), p.options.Stale, slow)
	}
	return nil
}
