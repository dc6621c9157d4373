package host

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLaneWaitsOnlyOnceForAHungFunction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lane, answer, start := &Lane{Freed: make(chan struct{}, 1)}, make(chan int), time.Now()
		for range 3 {
			_, ok := RunIn(lane, time.Second, func() int { return <-answer })
			require.False(t, ok)
		}
		require.Equal(t, time.Second, time.Since(start))
		require.Equal(t, time.Second, lane.BusyFor())

		answer <- 1
		<-lane.Freed
		result, ok := RunIn(lane, time.Second, func() int { return 2 })
		require.True(t, ok)
		require.Equal(t, 2, result)
		require.Zero(t, lane.BusyFor())
	})
}
