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

// fakeSource is a Source in memory.
type fakeSource struct {
	sync.Mutex // guards the rest

	samples                map[string]Sample
	connectErr, pollErr    error
	connects, polls, close int
}

func (s *fakeSource) Poll(_ context.Context, startTimes map[string]time.Time) (map[string]Sample, error) {
	s.Lock()
	defer s.Unlock()
	s.polls++
	out := map[string]Sample{}
	for name := range startTimes {
		out[name] = s.samples[name]
	}
	return out, s.pollErr
}

func (s *fakeSource) Close() error {
	s.change(func() { s.close++ })
	return nil
}

func (s *fakeSource) change(mutate func()) {
	s.Lock()
	defer s.Unlock()
	mutate()
}

// calls returns the number of connects, polls and closes.
func (s *fakeSource) calls() (out [3]int) {
	s.change(func() { out = [3]int{s.connects, s.polls, s.close} })
	return out
}

func (s *fakeSource) connect(context.Context) (Source, error) {
	s.Lock()
	defer s.Unlock()
	s.connects++
	if s.connectErr != nil {
		return nil, s.connectErr
	}
	return s, nil
}

// withWatcher runs a test under synctest with a running Watcher.
func withWatcher(t *testing.T, s *fakeSource, test func(w *Watcher, advance func(time.Duration))) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := New(s.connect)
		ctx, cancel := context.WithCancel(t.Context())
		errCh := make(chan error, 1)
		go func() { errCh <- w.Run(ctx) }()
		test(w, func(d time.Duration) { time.Sleep(d); synctest.Wait() })
		cancel()
		require.NoError(t, <-errCh)
	})
}

// TestWatcher checks that it polls during pulls, notifies all subscribers, and disconnects after the last pull.
func TestWatcher(t *testing.T) {
	const image = "docker.io/library/app:1"
	s := &fakeSource{samples: map[string]Sample{image: sample(mib, 10*mib, true)}}
	withWatcher(t, s, func(w *Watcher, advance func(time.Duration)) {
		advance(time.Hour)
		require.Zero(t, s.calls(), "no polling without a pull")
		end := w.Begin("app:1", func() {})
		advance(time.Second)
		end()
		advance(time.Hour)
		require.Zero(t, s.calls(), "no polling for a pull shorter than PollPeriod")

		var mu sync.Mutex // guards received
		var received, other []string
		onNotice := func(_ Kind, m string) {
			mu.Lock()
			defer mu.Unlock()
			received = append(received, m)
		}
		takeReceived := func() []string {
			mu.Lock()
			defer mu.Unlock()
			out := received
			received = nil
			return out
		}
		unsubscribe := w.Subscribe("app:1", onNotice)
		defer w.Subscribe("docker.io/library/app:1", onNotice)()
		defer w.Subscribe("app:2", func(_ Kind, m string) { other = append(other, m) })()
		end = w.Begin("app:1", func() {})
		var stalls atomic.Int32
		endSecond := w.Begin("app:1", func() { stalls.Add(1) }) // with other credentials
		advance(3 * time.Second)
		require.Equal(t, map[string]Sample{image: sample(mib, 10*mib, true)}, w.Samples())
		require.Equal(t, "pulling image: 10% of 10.0 MiB", w.Waiting("app:1"))
		require.Equal(t, queuedMessage, w.Waiting("app:2"))
		require.Empty(t, w.Waiting("app:3"))
		end()
		s.change(func() { s.samples[image] = sample(3*mib, 10*mib, true) })
		advance(30 * time.Second)
		require.ElementsMatch(t, []string{
			`Pulling image "app:1": 3.0 MiB of 10.0 MiB (30%), 73.1 KiB/s`, `Pulling image "docker.io/library/app:1": 3.0 MiB of 10.0 MiB (30%), 73.1 KiB/s`,
		}, takeReceived())
		unsubscribe()
		require.Zero(t, stalls.Load())
		advance(80 * time.Second)
		require.EqualValues(t, 1, stalls.Load())
		require.Equal(t, []string{`Pulling image "docker.io/library/app:1": no data received for 1m0s; 3.0 MiB of 10.0 MiB (30%) downloaded; check the network, and the registry docker.io`}, takeReceived())
		require.Equal(t, 1, s.calls()[0])
		endSecond()
		require.Empty(t, w.Samples())
		require.Empty(t, w.Waiting("app:1"))
		advance(time.Minute)
		require.Equal(t, 1, s.calls()[2])
		require.Empty(t, other)
		polls := s.calls()
		advance(time.Hour)
		require.Equal(t, polls, s.calls())
	})
}

// TestWatcherFaults checks that an unavailable runtime is retried, and an unsupported one is not.
func TestWatcherFaults(t *testing.T) {
	s := &fakeSource{connectErr: errors.New("connection refused"), samples: map[string]Sample{"docker.io/library/app:1": sample(1, 2, true)}}
	withWatcher(t, s, func(w *Watcher, advance func(time.Duration)) {
		defer w.Begin("app:1", func() {})()
		advance(11 * time.Second)
		require.Equal(t, 5, s.calls()[0])
		s.change(func() { s.connectErr = nil })
		advance(2 * time.Second)
		require.Len(t, w.Samples(), 1)
		s.change(func() { s.pollErr = errors.New("poll timed out") })
		advance(10 * time.Second)
		require.Len(t, w.Samples(), 1, "the last sample is kept after a failed poll")
		require.Equal(t, 6, s.calls()[0])
	})
	s = &fakeSource{connectErr: ErrUnsupported}
	withWatcher(t, s, func(w *Watcher, advance func(time.Duration)) {
		defer w.Begin("app:1", func() {})()
		advance(time.Hour)
		defer w.Begin("app:2", func() {})()
		advance(time.Hour)
		require.Equal(t, 1, s.calls()[0])
		require.Empty(t, w.Samples())
	})
}
