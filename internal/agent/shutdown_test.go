package agent

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/podmanager"
)

// If logind allows less time than configured, the grace periods shrink proportionally.
func TestShutdownGracePeriodScaling(t *testing.T) {
	configured := []config.ShutdownGroup{{Below: 10, Grace: 20 * time.Second}, {Below: math.MaxInt64, Grace: 10 * time.Second}}
	require.Equal(t, 32*time.Second, config.ShutdownDelay(configured))
	for maxDelay, want := range map[time.Duration][2]time.Duration{
		0: {20 * time.Second, 10 * time.Second}, 32 * time.Second: {20 * time.Second, 10 * time.Second}, time.Hour: {20 * time.Second, 10 * time.Second},
		17 * time.Second: {10 * time.Second, 5 * time.Second}, 5 * time.Second: {2 * time.Second, time.Second}, time.Second: {time.Second, time.Second},
	} {
		require.Equal(t, []podmanager.PriorityGroup{{Below: 10, Grace: want[0]}, {Below: math.MaxInt64, Grace: want[1]}}, priorityGroups(configured, maxDelay), maxDelay)
	}
}
