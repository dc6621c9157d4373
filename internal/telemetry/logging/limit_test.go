package logging

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// limiterFixture is a limiter in a synctest bubble.
type limiterFixture struct {
	t     *testing.T
	l     *limiter
	lines func() []string // written since the last call
}

// withLimiter runs a test in a synctest bubble, with a limiter whose output is recorded.
func withLimiter(t *testing.T, test func(b *limiterFixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		out := &recordingWriter{}
		l := newLimiter(t.Context(), &lineHandler{writer: out})
		defer l.stop(t.Context())
		test(&limiterFixture{t: t, l: l, lines: func() []string {
			synctest.Wait()
			return out.take()
		}})
	})
}

// recordingWriter records lines.
type recordingWriter struct {
	mu    sync.Mutex // guards lines
	lines []string
}

func (p *recordingWriter) write(_ slog.Record, _ []slog.Attr, text string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lines = append(p.lines, text)
	return nil
}

func (p *recordingWriter) take() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	lines := p.lines
	p.lines = nil
	return lines
}

// TestRepeats checks for three lines a minute and then a summary, regardless of volatile attributes.
func TestRepeats(t *testing.T) {
	withLimiter(t, func(b *limiterFixture) {
		t, l, lines := b.t, b.l, b.lines
		for i := range 60 {
			err := fmt.Errorf("port %d is taken", i)
			handle(t, l, slog.LevelError, "Cannot listen", "err", err, "retry", time.Duration(i)*time.Second, "count", i, "pod", "a/b")
			handle(t, l, slog.LevelError, "Cannot listen", "err", err, "pod", "a/other"+strings.Repeat("x", i))
			time.Sleep(500 * time.Millisecond)
		}
		got := lines()
		require.Len(t, got, 3+60)
		time.Sleep(30 * time.Second)
		require.Equal(t, []string{`Cannot listen (repeated 57 times in the last minute) err="port 59 is taken" retry="59s" count=59 pod="a/b"`}, lines())
		time.Sleep(time.Hour)
		require.Empty(t, lines())
		handle(t, l, slog.LevelError, "Cannot listen", "err", errors.New("port 1 is taken"), "retry", time.Second, "count", 1, "pod", "a/b")
		require.Len(t, lines(), 1, "the limit resets in a new window")
	})
}

// TestDistinctLines checks that the level, message, error and logger distinguish lines.
func TestDistinctLines(t *testing.T) {
	withLimiter(t, func(b *limiterFixture) {
		t, l, lines := b.t, b.l, b.lines
		for range 3 {
			handle(t, l, slog.LevelError, "x", "err", errors.New("disk full"))
			handle(t, l, slog.LevelError, "x", "err", errors.New("denied"))
			handle(t, l, slog.LevelInfo, "x", "err", errors.New("disk full"))
			handle(t, l, slog.LevelError, "y", "err", errors.New("disk full"))
			handle(t, l.WithAttrs([]slog.Attr{slog.String("pod", "a")}), slog.LevelError, "x", "err", errors.New("disk full"))
			handle(t, l.WithGroup("g"), slog.LevelError, "x", "err", errors.New("disk full"))
		}
		require.Len(t, lines(), 18)
	})
}

// TestRepeatedLineAppearsEveryMinute checks that a constantly repeated line appears every minute.
func TestRepeatedLineAppearsEveryMinute(t *testing.T) {
	withLimiter(t, func(b *limiterFixture) {
		t, l, lines := b.t, b.l, b.lines
		last := time.Now()
		var longest time.Duration
		total := 0
		for range 600 {
			handle(t, l, slog.LevelError, "again", "err", errors.New("no"))
			if n := len(lines()); n > 0 {
				longest, last, total = max(longest, time.Since(last)), time.Now(), total+n
			}
			time.Sleep(time.Second)
		}
		require.LessOrEqual(t, longest, time.Minute)
		require.LessOrEqual(t, total, 45)
		require.GreaterOrEqual(t, total, 36)
	})
}

func TestDebugIsNotLimited(t *testing.T) {
	require.NoError(t, SetVerbosity(2))
	defer func() { require.NoError(t, SetVerbosity(0)) }()
	withLimiter(t, func(b *limiterFixture) {
		t, l, lines := b.t, b.l, b.lines
		for range 10 {
			handle(t, l, -2, "step")
			handle(t, l, -1, "detail")
		}
		require.Len(t, lines(), 10+3)
	})
}

// TestBounded checks that the number of entries is limited, and that an evicted one gets its summary.
func TestBounded(t *testing.T) {
	withLimiter(t, func(b *limiterFixture) {
		t, l, lines := b.t, b.l, b.lines
		for range 5 {
			handle(t, l, slog.LevelInfo, "first")
		}
		require.Len(t, lines(), 3)
		for i := range 3 * maxTracked {
			handle(t, l, slog.LevelInfo, "other", "name", fmt.Sprint("n", i))
		}
		require.Contains(t, lines(), "first (repeated 2 times in the last minute)")
		require.LessOrEqual(t, len(l.entries), maxTracked)
		require.Equal(t, len(l.entries), l.order.Len())
	})
}

// TestStop checks that stop writes the pending summaries.
func TestStop(t *testing.T) {
	withLimiter(t, func(b *limiterFixture) {
		t, l, lines := b.t, b.l, b.lines
		for range 5 {
			handle(t, l, slog.LevelError, "shutting down")
		}
		l.stop(t.Context())
		require.Equal(t, "shutting down (repeated 2 times in the last minute)", lines()[3])
		handle(t, l, slog.LevelError, "shutting down")
		require.Len(t, lines(), 1, "nothing is suppressed after stop")
	})
}
