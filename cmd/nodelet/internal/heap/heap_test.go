package heap

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWaitForQuiet(t *testing.T) {
	for want, samples := range map[uint64][]uint64{
		0:             {busyBytes - 1, busyBytes - 1},
		busyBytes:     {busyBytes, 0, 0},
		3 * busyBytes: {busyBytes, 1, 2 * busyBytes, 0, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			require.Equal(t, want, waitForQuiet(t.Context(), func() (total uint64) {
				for _, sample := range samples[:time.Since(start)/samplePeriod] {
					total += sample
				}
				return total
			}))
			require.EqualValues(t, len(samples), time.Since(start)/samplePeriod)
		})
	}
}

func TestAfterNextGC(t *testing.T) {
	called := make(chan bool, 1)
	afterNextGC(func() { called <- true })
	require.Eventually(t, func() bool {
		runtime.GC()
		return len(called) == 1
	}, time.Minute, time.Millisecond)
}
