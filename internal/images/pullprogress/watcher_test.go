package pullprogress

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// store is a Source in memory.
type store struct {
	sync.Mutex // guards the rest

	samples                map[string]Sample
	absent, failing        error
	connects, looks, close int
}

func (s *store) Look(_ context.Context, since map[string]time.Time) (map[string]Sample, error) {
	s.Lock()
	defer s.Unlock()
	s.looks++
	out := map[string]Sample{}
	for name := range since {
		out[name] = s.samples[name]
	}
	return out, s.failing
}

func (s *store) Close() error {
	s.change(func() { s.close++ })
	return nil
}

func (s *store) change(by func()) {
	s.Lock()
	defer s.Unlock()
	by()
}

// asked returns how often it was connected to, looked at and closed.
func (s *store) asked() (out [3]int) {
	s.change(func() { out = [3]int{s.connects, s.looks, s.close} })
	return out
}

func (s *store) connect(context.Context) (Source, error) {
	s.Lock()
	defer s.Unlock()
	s.connects++
	if s.absent != nil {
		return nil, s.absent
	}
	return s, nil
}

// watching runs a test in a bubble with a Watcher that runs.
func watching(t *testing.T, s *store, test func(w *Watcher, after func(time.Duration))) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := New(s.connect)
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- w.Run(ctx) }()
		test(w, func(d time.Duration) { time.Sleep(d); synctest.Wait() })
		cancel()
		require.NoError(t, <-ended)
	})
}

// TestWatcher: it looks while a pull runs, tells all who wait for that image, and
// lets go when the last pull is over.
func TestWatcher(t *testing.T) {
	const image = "docker.io/library/app:1"
	s := &store{samples: map[string]Sample{image: {mib, 10 * mib, true}}}
	watching(t, s, func(w *Watcher, after func(time.Duration)) {
		after(time.Hour)
		require.Zero(t, s.asked(), "nothing is done while no pull runs")
		end := w.Begin("app:1", func() {})
		after(time.Second)
		end()
		after(time.Hour)
		require.Zero(t, s.asked(), "nor for one that is short")

		var mu sync.Mutex // guards heard
		var heard, other []string
		hear := func(_ Kind, m string) {
			mu.Lock()
			defer mu.Unlock()
			heard = append(heard, m)
		}
		was := func() []string {
			mu.Lock()
			defer mu.Unlock()
			out := heard
			heard = nil
			return out
		}
		leave := w.Await("app:1", hear)
		defer w.Await("docker.io/library/app:1", hear)()
		defer w.Await("app:2", func(_ Kind, m string) { other = append(other, m) })()
		end = w.Begin("app:1", func() {})
		var stalls atomic.Int32
		again := w.Begin("app:1", func() { stalls.Add(1) }) // with other credentials
		after(3 * time.Second)
		require.Equal(t, map[string]Sample{image: {mib, 10 * mib, true}}, w.Samples())
		require.Equal(t, "pulling image: 10% of 10 MiB", w.Waiting("app:1"))
		require.Empty(t, w.Waiting("app:2"))
		end()
		s.change(func() { s.samples[image] = Sample{3 * mib, 10 * mib, true} })
		after(30 * time.Second)
		require.ElementsMatch(t, []string{
			`Pulling image "app:1": 3 of 10 MiB (30%), 73.1 KiB/s`, `Pulling image "docker.io/library/app:1": 3 of 10 MiB (30%), 73.1 KiB/s`,
		}, was())
		leave()
		require.Zero(t, stalls.Load())
		after(80 * time.Second)
		require.EqualValues(t, 1, stalls.Load())
		require.Equal(t, []string{`Pulling image "docker.io/library/app:1": nothing has arrived for 1m0s; 3 of 10 MiB (30%) are here; check the network, and the registry docker.io`}, was())
		require.Equal(t, 1, s.asked()[0])
		again()
		require.Empty(t, w.Samples())
		require.Empty(t, w.Waiting("app:1"))
		after(time.Minute)
		require.Equal(t, 1, s.asked()[2])
		require.Empty(t, other)
		looks := s.asked()
		after(time.Hour)
		require.Equal(t, looks, s.asked())
	})
}

// TestWatcherFaults: a runtime that is away is asked again, one that cannot tell
// never is.
func TestWatcherFaults(t *testing.T) {
	s := &store{absent: errors.New("nobody answers"), samples: map[string]Sample{"docker.io/library/app:1": {1, 2, true}}}
	watching(t, s, func(w *Watcher, after func(time.Duration)) {
		defer w.Begin("app:1", func() {})()
		after(11 * time.Second)
		require.Equal(t, 5, s.asked()[0])
		s.change(func() { s.absent = nil })
		after(2 * time.Second)
		require.Len(t, w.Samples(), 1)
		s.change(func() { s.failing = errors.New("it hangs") })
		after(10 * time.Second)
		require.Len(t, w.Samples(), 1, "what was known stays")
		require.Equal(t, 6, s.asked()[0])
	})
	s = &store{absent: ErrUnsupported}
	watching(t, s, func(w *Watcher, after func(time.Duration)) {
		defer w.Begin("app:1", func() {})()
		after(time.Hour)
		defer w.Begin("app:2", func() {})()
		after(time.Hour)
		require.Equal(t, 1, s.asked()[0])
		require.Empty(t, w.Samples())
	})
}
