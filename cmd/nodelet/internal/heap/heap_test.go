package heap

import (
	"runtime"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestFollowBurst(t *testing.T) {
	for name, tc := range map[string]struct {
		samples []uint64
		want    []string
	}{
		"idle":               {[]uint64{busyBytes - 1, busyBytes - 1}, []string{"50"}},
		"large heap":         {[]uint64{smallHeapBytes, 0, 0}, []string{"50", "release", "50"}},
		"small burst":        {[]uint64{busyBytes, 0, 0}, []string{"100", "50"}},
		"burst with a pause": {[]uint64{releaseBytes / 2, 0, releaseBytes / 2, 0, 0}, []string{"100", "100", "release", "50"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var calls []string
			start := time.Now()
			collector{
				read: func() stats {
					var total uint64
					for _, sample := range tc.samples[:time.Since(start)/samplePeriod] {
						total += sample
					}
					return stats{allocated: total, live: total}
				},
				setPercent: func(percent int) int {
					calls = append(calls, strconv.Itoa(percent))
					return 0
				},
				release: func() { calls = append(calls, "release") },
			}.followBurst(t.Context())
			require.Equal(t, tc.want, calls, name)
			require.EqualValues(t, len(tc.samples), time.Since(start)/samplePeriod, name)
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
