package pleg_test

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/pleg"
)

// Observe receives every relist, with the interval since the last successful one.
func TestObserve(t *testing.T) {
	type relist struct{ took, interval time.Duration }
	var mu sync.Mutex // guards seen
	var seen []relist
	take := func() []relist {
		mu.Lock()
		defer mu.Unlock()
		out := seen
		seen = nil
		return out
	}
	withPLEG(t, func(m *testRuntime, o *pleg.Options) {
		m.noStream, m.listDelay = true, 500*time.Millisecond
		o.Observe = func(took, interval time.Duration) {
			mu.Lock()
			defer mu.Unlock()
			seen = append(seen, relist{took, interval})
		}
	}, func(g fixture) {
		time.Sleep(3 * time.Second)
		list := take()
		require.Equal(g, relist{took: 500 * time.Millisecond}, list[0], "the first relist has no interval")
		require.Equal(g, relist{500 * time.Millisecond, 1500 * time.Millisecond}, list[1])
		g.locked(func() { g.listErr = errors.New("connection refused") })
		time.Sleep(6 * time.Second)
		list = take()
		require.Len(g, list, 4)
		require.Equal(g, list[2].interval+1500*time.Millisecond, list[3].interval, "a failed relist does not reset the interval")
	})
}
