package logging

import (
	"container/list"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"nodelet.dev/nodelet/internal/host"
)

const (
	window       = time.Minute
	maxPerWindow = 3    // repeats of a line that are written per window
	maxTracked   = 1000 // distinct lines that are tracked
	// minLimitedLevel is the most verbose level that is rate limited. Debug output is always complete.
	minLimitedLevel = slog.Level(-1)
)

// limiter is a handler that writes a line at most maxPerWindow times per window, and then one summary with the latest
// attributes. Lines are equal if their level, message and attributes are, ignoring numbers, durations, times and the
// digits in errors.
type limiter struct {
	next   slog.Handler
	prefix string // of the line's key, from WithAttrs and WithGroup
	*limiterState
}

// limiterState is shared by a limiter and the handlers derived from it.
type limiterState struct {
	wake   chan struct{} // signals a suppressed line
	stopCh chan struct{}
	doneCh chan struct{}

	mu      sync.Mutex // guards the fields below
	entries map[string]*list.Element
	order   *list.List // of *lineState, most recently used first
	stopped bool
}

// lineState tracks the repeats of one line.
type lineState struct {
	key        string
	windowEnd  time.Time // end of its window
	written    int
	suppressed int
	newest     *slog.Record // last suppressed record; a pointer because most lines never repeat
	next       slog.Handler
}

func newLimiter(ctx context.Context, next slog.Handler) *limiter {
	s := &limiterState{
		wake: make(chan struct{}, 1), stopCh: make(chan struct{}), doneCh: make(chan struct{}),
		entries: map[string]*list.Element{}, order: list.New(),
	}
	go s.run(ctx)
	return &limiter{next: next, limiterState: s}
}

func (l *limiter) Enabled(ctx context.Context, level slog.Level) bool {
	return l.next.Enabled(ctx, level)
}

func (l *limiter) WithAttrs(attrs []slog.Attr) slog.Handler {
	var prefix strings.Builder
	for _, a := range attrs {
		fingerprint(&prefix, a)
	}
	return &limiter{next: l.next.WithAttrs(attrs), prefix: l.prefix + prefix.String(), limiterState: l.limiterState}
}

func (l *limiter) WithGroup(name string) slog.Handler {
	return &limiter{next: l.next.WithGroup(name), prefix: l.prefix + name + "{", limiterState: l.limiterState}
}

func (l *limiter) Handle(ctx context.Context, r slog.Record) error {
	if r.Level < minLimitedLevel {
		return l.next.Handle(ctx, r)
	}
	write, evicted := l.count(l.keyOf(r), r, l.next)
	if evicted != nil {
		evicted.writeSummary(ctx)
	}
	if !write {
		return nil
	}
	return l.next.Handle(ctx, r)
}

func (l *limiter) keyOf(r slog.Record) string {
	var key strings.Builder
	fmt.Fprintf(&key, "%d %q%s", r.Level, r.Message, l.prefix)
	for a := range r.Attrs {
		fingerprint(&key, a)
	}
	return key.String()
}

// fingerprint appends the stable part of an attribute to key.
func fingerprint(key *strings.Builder, a slog.Attr) {
	v := a.Value.Resolve()
	if slices.Contains([]slog.Kind{slog.KindInt64, slog.KindUint64, slog.KindFloat64, slog.KindDuration, slog.KindTime}, v.Kind()) {
		return
	}
	text := v.String()
	if a.Key == "err" {
		text = withoutDigits(text)
	}
	fmt.Fprintf(key, " %s=%q", a.Key, text)
}

// withoutDigits equates errors that differ only in a count, a time or a port.
func withoutDigits(text string) string {
	return strings.Map(func(c rune) rune {
		if c >= '0' && c <= '9' {
			return -1
		}
		return c
	}, text)
}

// count records a line and reports whether to write it. It also returns an evicted entry that needs a summary.
func (s *limiterState) count(key string, record slog.Record, next slog.Handler) (write bool, evicted *lineState) {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped {
		return true, nil
	}
	e := s.entries[key]
	if e == nil {
		e = s.order.PushFront(&lineState{key: key, windowEnd: now.Add(window)})
		s.entries[key] = e
		evicted = s.evict()
	}
	s.order.MoveToFront(e)
	k := stateOf(e)
	if k.suppressed == 0 && !now.Before(k.windowEnd) {
		k.windowEnd, k.written = now.Add(window), 0
	}
	if k.written < maxPerWindow {
		k.written++
		return true, evicted
	}
	k.suppressed++
	k.newest, k.next = new(record.Clone()), next
	host.Notify(s.wake)
	return false, evicted
}

// evict removes the least recently used entry if there are too many.
func (s *limiterState) evict() *lineState {
	if s.order.Len() <= maxTracked {
		return nil
	}
	k := stateOf(s.order.Back())
	s.order.Remove(s.order.Back())
	delete(s.entries, k.key)
	if k.suppressed == 0 {
		return nil
	}
	return k
}

func stateOf(e *list.Element) *lineState {
	k, ok := e.Value.(*lineState)
	if !ok {
		panic("unexpected type in the limiter's list")
	}
	return k
}

// run writes the summaries at the end of each window.
func (s *limiterState) run(ctx context.Context) {
	defer close(s.doneCh)
	timer := time.NewTimer(window)
	timer.Stop()
	for {
		select {
		case <-s.stopCh:
			return
		case <-s.wake:
		case <-timer.C:
		}
		due, next := s.takeDue(time.Now())
		writeSummaries(ctx, due)
		if !next.IsZero() {
			timer.Reset(time.Until(next))
		}
	}
}

// takeDue removes and returns the entries whose summary is due, and the time of the next one.
func (s *limiterState) takeDue(now time.Time) (due []*lineState, next time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for e := s.order.Back(); e != nil; {
		k, previous := stateOf(e), e.Prev()
		switch {
		case k.suppressed == 0:
		case !now.Before(k.windowEnd):
			s.order.Remove(e)
			delete(s.entries, k.key)
			due = append(due, k)
		case next.IsZero() || k.windowEnd.Before(next):
			next = k.windowEnd
		}
		e = previous
	}
	return due, next
}

// stop disables rate limiting and writes the pending summaries.
func (s *limiterState) stop(ctx context.Context) {
	s.mu.Lock()
	first := !s.stopped
	s.stopped = true
	s.mu.Unlock()
	if first {
		close(s.stopCh)
	}
	<-s.doneCh
	rest, _ := s.takeDue(time.Now().Add(window))
	writeSummaries(ctx, rest)
}

func writeSummaries(ctx context.Context, list []*lineState) {
	for _, k := range list {
		k.writeSummary(ctx)
	}
}

// writeSummary writes the summary of the suppressed lines, with the time of the last.
func (s *lineState) writeSummary(ctx context.Context) {
	line := slog.NewRecord(s.newest.Time, s.newest.Level,
		fmt.Sprintf("%s (repeated %d times in the last minute)", s.newest.Message, s.suppressed),
		s.newest.PC)
	line.AddAttrs(slices.Collect(s.newest.Attrs)...)
	_ = s.next.Handle(ctx, line) // there is nowhere to report a logging error
}
