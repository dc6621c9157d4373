package sched

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSignalCoalescesNotifications(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, start := Real{}.NewSignal(), time.Now()
		s.Notify()
		s.Notify()
		require.True(t, s.Wait(t.Context(), Forever))
		require.False(t, s.Wait(t.Context(), time.Second))
		require.Equal(t, time.Second, time.Since(start))
	})
}

func TestGroupWaitsForTheLastFunction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, start := NewGroup(Real{}), time.Now()
		g.Go(func() {})
		synctest.Wait() // leaves a stale notification
		g.Go(func() { time.Sleep(time.Minute) })
		g.Wait()
		require.Equal(t, time.Minute, time.Since(start))
	})
}
