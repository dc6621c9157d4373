package hotupgrade

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/pod"
)

// expiredTimers reports that every period has passed.
type expiredTimers struct{}

func (expiredTimers) Elapsed(pod.Timestamp, time.Duration) bool     { return true }
func (expiredTimers) DeadlinePassed(pod.Timestamp) bool             { return true }
func (expiredTimers) WasReadyFor(pod.Timestamp, time.Duration) bool { return true }

// TestFactsFollowTheNewSlotThroughTheHandover checks that a crash of the new container is found in either role.
func TestFactsFollowTheNewSlotThroughTheHandover(t *testing.T) {
	crashed := ContainerState{RunsCurrentSpec: true, Exited: true, Crashed: true}
	r := &Rollout{Timers: expiredTimers{}}
	for oldSlot := range 2 {
		s := Sidecar{Slots: pod.Slots{State: pod.HotReady, Serving: oldSlot}}
		s.Containers[1-oldSlot] = crashed
		require.Equal(t, crashed, s.candidate())
		require.True(t, s.observe(r).outage)
		require.False(t, s.observe(r).newCrashed)

		s.HandOver()
		require.Equal(t, crashed, s.promoted())
		require.False(t, s.observe(r).outage)
		require.True(t, s.observe(r).newCrashed)
	}
}
