package pod_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/pod"
)

func TestEarliestFileTimeFollowsASmallStepBack(t *testing.T) {
	baseline := pod.Baseline{Since: pod.Timestamp{Wall: time.Unix(1000, 0), Boot: time.Hour, BootID: "boot"}}
	for step, want := range map[time.Duration]int64{0: 10, time.Hour: 10, -500 * time.Millisecond: 510} {
		now := baseline.Since.Add(time.Minute)
		now.Wall = now.Wall.Add(step)
		require.Equal(t, want, baseline.Since.Wall.Sub(baseline.EarliestFileTime(now)).Milliseconds(), step)
	}
}
