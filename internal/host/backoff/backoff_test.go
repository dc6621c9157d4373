package backoff

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestDelay(t *testing.T) {
	for n, seconds := range map[int]int{0: 10, 1: 10, 2: 20, 5: 160, 6: 300, math.MaxInt: 300} {
		require.Equal(t, time.Duration(seconds)*time.Second, Delay(n, 10*time.Second, 5*time.Minute), n)
	}
	require.Equal(t, time.Second, Delay(1, time.Minute, time.Second))
	require.Zero(t, Delay(math.MaxInt, 0, time.Second))
}
