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
	connects, polls, close int
}

func (s *store) Poll(_ context.Context, since map[string]time.Time) (map[string]Sample, error) {
	s.Lock()
	defer s.Unlock()
	s.polls++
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

// calls returns the number of connects, polls and closes.
func (s *store) calls() (out [3]int) {
	s.change(func() { out = [3]int{s.connects, s.polls, s.close} })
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

// watching runs a test under synctest with a running Watcher.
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

// TestWatcher checks that it polls during pulls, notifies all subscribers, and disconnects after the last pull.
func TestWatcher(t *testing.T) {
	const image = "docker.io/library/app:1"
	s := &store{samples: map[string]Sample{image: {mib, 10 * mib, true}}}
	watching(t, s, func(w *Watcher, after func(time.Duration)) {
		after(time.Hour)
		require.Zero(t, s.calls(), "nothing is done while no pull runs")
		end := w.Begin("app:1", func() {})
		after(time.Second)
		end()
		after(time.Hour)
		require.Zero(t, s.calls(), "nor for one that is short")

		var mu sync.Mutex // guards heard
		var received, other []string
		hear := func(_ Kind, m string) {
			mu.Lock()
			defer mu.Unlock()
			received = append(received, m)
		}
		was := func() []string {
			mu.Lock()
			defer mu.Unlock()
			out := received
			received = nil
			return out
		}
		leave := w.Subscribe("app:1", hear)
		defer w.Subscribe("docker.io/library/app:1", hear)()
		defer w.Subscribe("app:2", func(_ Kind, m string) { other = append(other, m) })()
		end = w.Begin("app:1", func() {})
		var stalls atomic.Int32
		again := w.Begin("app:1", func() { stalls.Add(1) }) // with other credentials
		after(3 * time.Second)
		require.Equal(t, map[string]Sample{image: {mib, 10 * mib, true}}, w.Samples())
		require.Equal(t, "pulling image: 10% of 10.0 MiB", w.Waiting("app:1"))
		require.Empty(t, w.Waiting("app:2"))
		end()
		s.change(func() { s.samples[image] = Sample{3 * mib, 10 * mib, true} })
		after(30 * time.Second)
		require.ElementsMatch(t, []string{
			`Pulling image "app:1": 3.0 MiB of 10.0 MiB (30%), 73.1 KiB/s`, `Pulling image "docker.io/library/app:1": 3.0 MiB of 10.0 MiB (30%), 73.1 KiB/s`,
		}, was())
		leave()
		require.Zero(t, stalls.Load())
		after(80 * time.Second)
		require.EqualValues(t, 1, stalls.Load())
		require.Equal(t, []string{`Pulling image "docker.io/library/app:1": no data received for 1m0s; 3.0 MiB of 10.0 MiB (30%) downloaded; check the network, and the registry docker.io`}, was())
		require.Equal(t, 1, s.calls()[0])
		again()
		require.Empty(t, w.Samples())
		require.Empty(t, w.Waiting("app:1"))
		after(time.Minute)
		require.Equal(t, 1, s.calls()[2])
		require.Empty(t, other)
		polls := s.calls()
		after(time.Hour)
		require.Equal(t, polls, s.calls())
	})
}

// TestWatcherFaults checks that an unavailable runtime is retried, and an unsupported one is not.
func TestWatcherFaults(t *testing.T) {
	s := &store{absent: errors.New("nobody answers"), samples: map[string]Sample{"docker.io/library/app:1": {1, 2, true}}}
	watching(t, s, func(w *Watcher, after func(time.Duration)) {
		defer w.Begin("app:1", func() {})()
		after(11 * time.Second)
		require.Equal(t, 5, s.calls()[0])
		s.change(func() { s.absent = nil })
		after(2 * time.Second)
		require.Len(t, w.Samples(), 1)
		s.change(func() { s.failing = errors.New("it hangs") })
		after(10 * time.Second)
		require.Len(t, w.Samples(), 1, "what was known stays")
		require.Equal(t, 6, s.calls()[0])
	})
	s = &store{absent: ErrUnsupported}
	watching(t, s, func(w *Watcher, after func(time.Duration)) {
		defer w.Begin("app:1", func() {})()
		after(time.Hour)
		defer w.Begin("app:2", func() {})()
		after(time.Hour)
		require.Equal(t, 1, s.calls()[0])
		require.Empty(t, w.Samples())
	})
}
